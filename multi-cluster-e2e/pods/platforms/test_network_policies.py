"""NetworkPolicies hold under both names of a service, and the policies that the CLI prints are enough."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from support import cli
from support.callers import LOCAL, LOCAL_PLAIN, REMOTE, REMOTE_PLAIN, Caller
from support.components import AGENT, GATEWAY
from support.fake_cni import enforced
from support.lab import MESHED, PLAIN, SYSTEM, applied, apply, host, kubectl, pod_field, wait_for
from support.network_policies import deny_all, printed_policies, reaches
from support.resources import admitting, resource, server, wait_reachable
from workload import HTTP

pytestmark = pytest.mark.usefixtures("sidecar_pods")
SIDECAR_WORKERS = 2


def gateway_of(service: str, namespace: str) -> tuple[str, int]:
    """The address at which an east-west gateway of west listens for the import."""
    selector = f"multicluster.kubernetes.io/service-name={service}"
    [found, *_] = json.loads(kubectl("-n", namespace, "get", "endpointslices", "-l", selector, "-o", "json"))["items"]
    pods = kubectl("-n", SYSTEM, "get", "pods", "-l", f"app.kubernetes.io/name={GATEWAY}", "-o", "jsonpath={..status.podIP}")
    return pods.split()[0], next(port["port"] for port in found["ports"] if port["name"] == "http")


def connections_of_sidecar(address: str) -> int:
    """How many connections the sidecar of the local client has opened to a pod."""
    lines = LOCAL.exec("curl", "-sS", "http://127.0.0.1:15000/clusters").splitlines()
    return sum(int(line.rpartition("::")[2]) for line in lines if f"::{address}:{HTTP}::cx_total::" in line)


def test_sidecar_keeps_its_connections_until_a_policy_denies_them() -> None:
    name, address = host("server", MESHED), pod_field(MESHED, "server", "status.podIP")

    def needs_one_handshake_per_worker() -> bool:
        before = connections_of_sidecar(address)
        assert LOCAL.call_all([("calls.status", name)] * 50, 0.5) == [200] * 50
        handshakes = connections_of_sidecar(address) - before
        print(f"{handshakes} handshakes for 50 requests")
        return handshakes <= SIDECAR_WORKERS

    # For 30 s after a policy of an earlier test, the sidecar keeps no connection.
    assert any(needs_one_handshake_per_worker() for _ in range(3))
    with applied(admitting("server", MESHED, SYSTEM)), enforced(MESHED, "west"):
        wait_for(lambda: 200 in LOCAL.call_all([("calls.status", name)] * 10), False)


def test_policy_holds_under_both_names_and_at_the_gateway() -> None:
    local, imported = host("guarded", PLAIN), host("guarded", PLAIN, "clusterset")
    admit = partial(admitting, "guarded", PLAIN)
    with applied(*server("guarded", PLAIN)):
        wait_reachable("guarded", PLAIN)
        address, port = gateway_of("guarded", PLAIN)
        assert reaches(LOCAL_PLAIN, address, port)
        with LOCAL_PLAIN.during("load", imported, False) as results:
            apply(admit(SYSTEM, PLAIN))
            wait_for(partial(reaches, LOCAL_PLAIN, address, port), False)
        with applied(admit(SYSTEM, PLAIN)), enforced(PLAIN, "west"):
            assert list(results.result()) == ["200"], f"a new policy has failed requests of an allowed client: {results.result()}"
            assert reaches(LOCAL_PLAIN, imported) and not reaches(LOCAL, imported)
        with applied(admit(SYSTEM)), enforced(PLAIN, "west"):
            wait_for(partial(reaches, LOCAL_PLAIN, address, port), False)
            assert not reaches(LOCAL_PLAIN, local) and not reaches(LOCAL_PLAIN, imported)
            assert reaches(REMOTE_PLAIN, imported) and reaches(REMOTE, imported)


@pytest.mark.slow
def test_isolated_service_fails_over_and_returns() -> None:
    imported = host("twice", PLAIN, "clusterset")
    policy = resource("NetworkPolicy", "twice", PLAIN, podSelector={"matchLabels": {"app": "twice"}}, ingress=[{}])

    at_once = resource("FailoverPolicy", "twice", PLAIN, **{"return": {"afterSeconds": 1, "overSeconds": 1}})

    def served_by(cluster: str) -> bool:
        pods = kubectl("-n", PLAIN, "get", "pods", "-l", "app=twice", "-o", "jsonpath={..metadata.name}", cluster=cluster)
        return bool(LOCAL_PLAIN.call("pods", imported) == pods.split())

    with applied(policy, at_once, *server("twice", PLAIN)), applied(*server("twice", PLAIN), cluster="east"):
        wait_for(partial(served_by, "west"), True)
        kubectl("-n", PLAIN, "scale", "deployment/twice", "--replicas=0")
        wait_for(partial(served_by, "east"), True)
        kubectl("-n", PLAIN, "scale", "deployment/twice", "--replicas=1")
        wait_for(partial(served_by, "west"), True)


@contextmanager
def default_deny(namespace: str, *options: str, with_policies: bool = True) -> Iterator[None]:
    with ExitStack() as stack:
        for cluster in ("west", "east"):
            stack.enter_context(applied(deny_all(namespace), cluster=cluster))
            if with_policies:
                stack.enter_context(applied(*printed_policies(namespace, cluster, *options), cluster=cluster))
            stack.enter_context(enforced(namespace, cluster))
        yield


@pytest.mark.parametrize("caller", [REMOTE_PLAIN, REMOTE], ids=str)
def test_printed_policies_are_enough_for_default_deny(caller: Caller) -> None:
    imported = host("server", caller.namespace, "clusterset")
    with default_deny(caller.namespace, with_policies=False):
        assert not reaches(caller, imported)
    with default_deny(caller.namespace):
        wait_for(partial(reaches, caller, imported), True)
        assert not reaches(LOCAL_PLAIN, host("server", caller.namespace))
        if caller == REMOTE:
            # A new connection of the sidecar to the agent must pass the filter, too.
            agent = kubectl("-n", SYSTEM, "get", f"service/{AGENT}", "-o", "jsonpath={.spec.clusterIP}", cluster="east")
            caller.in_sidecar_process(f"timeout 10 nsenter --net=ns/net --setuid=1337 bash -c ': >/dev/tcp/{agent}/15012'")


def test_policies_precede_a_default_deny_only_with_all() -> None:
    cli.fails("network-policies", PLAIN, cli.WEST, cause="has no default deny", next_step="--all")
    names = {policy["metadata"]["name"] for policy in printed_policies(PLAIN, "west", "--all")}
    assert {"isthmus-dns", "isthmus-imports", "isthmus-export-server"} <= names


def test_policies_can_allow_a_single_import() -> None:
    with default_deny(PLAIN, "--import", f"{PLAIN}/server"):
        wait_for(partial(reaches, REMOTE_PLAIN, host("server", PLAIN, "clusterset")), True)
        assert not reaches(REMOTE_PLAIN, host("server", MESHED, "clusterset"))
