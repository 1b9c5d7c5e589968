"""Pods of another cluster are balanced, ejected and addressed like local ones. Each test compares a remote caller with a local one."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_PLAIN, PLAIN_AND_SIDECAR, REMOTE, REMOTE_PLAIN, Caller
from support.components import without_servers
from support.lab import MESHED, applied, host, kubectl, pod_field, replace_pods, wait_for, wait_ready
from support.resources import container, deployment, resource, server, wait_reachable
from workload import HTTP

pytestmark = pytest.mark.usefixtures("sidecar_pods")
WEB = host("web", domain="clusterset")


@pytest.fixture(scope="module")
def pods() -> Iterator[list[str]]:
    """Two pods of the service `web` with a sidecar, and then one without."""
    meshed, service, export = server("web", replicas=2, grace_seconds=10, lifecycle={"preStop": {"sleep": {"seconds": 5}}})
    probe = meshed["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]
    probe |= {"httpGet": {"port": HTTP, "path": "/ready"}, "failureThreshold": 2}
    plain = deployment("web-plain", MESHED, container(readinessProbe=probe))
    # The selector is the same object.
    plain["spec"]["template"]["metadata"]["labels"] |= {"app": "web", "isthmus.dev/inject": "disabled"}
    with applied(meshed, service, export):
        wait_reachable("web")
        with_sidecar = pod_field(MESHED, "web", "metadata.name").split()
        with REMOTE.during("hold", WEB) as held, REMOTE_PLAIN.during("hold", WEB) as held_plain, ExitStack() as stack:
            stack.enter_context(applied(plain))
            wait_ready(MESHED, "web-plain")
            names = pod_field(MESHED, "web", "metadata.name").split()
            wait_answered_by(names)
            remove_plain = stack.pop_all()
        with remove_plain:
            assert (held.result(), held_plain.result()) == ("open", "open"), "a pod without a sidecar has joined"
            yield with_sidecar + [name for name in names if name not in with_sidecar]


def wait_answered_by(pods: list[str]) -> None:
    for caller in (LOCAL, REMOTE):
        wait_for(partial(caller.call, "pods_on_one_connection", WEB), sorted(pods))


@contextmanager
def marked(pod: str, file: str) -> Iterator[None]:
    run_in_pod = partial(kubectl, "-n", MESHED, "exec", pod, "-c", "app", "--")
    run_in_pod("touch", file)
    try:
        yield
    finally:
        run_in_pod("rm", file)


def test_connections_without_a_sidecar_reach_all_pods(pods: list[str]) -> None:
    for caller in (LOCAL_PLAIN, REMOTE_PLAIN):
        wait_for(partial(caller.call, "pods", WEB), sorted(pods))


def test_unready_pod_gets_no_requests(pods: list[str]) -> None:
    with marked(pods[0], "/tmp/unready"):
        wait_answered_by(pods[1:])
    wait_answered_by(pods)


def test_failing_pod_is_ejected(pods: list[str]) -> None:
    outliers = {"consecutive5xxErrors": 2, "baseEjectionTime": "5s"}
    rule = resource("DestinationRule", "web", host="web", trafficPolicy={"outlierDetection": outliers})
    with applied(rule), applied(rule, cluster="east"), marked(pods[0], "/tmp/fail"):
        wait_answered_by(pods[1:])
    wait_answered_by(pods)


@pytest.fixture(scope="module")
def sticky(pods: list[str]) -> Iterator[str]:
    """Another Service for the pods of `web`, with session affinity."""
    ports, name = [{"name": "http", "port": HTTP}], host("sticky", domain="clusterset")
    service = resource("Service", "sticky", selector={"app": "web"}, ports=ports, sessionAffinity="ClientIP")
    with applied(service, resource("ServiceExport", "sticky")):
        for caller in (LOCAL, REMOTE):
            wait_for(partial(caller.call, "status", name), 200)
        yield name


@pytest.mark.parametrize("caller", PLAIN_AND_SIDECAR, ids=str)
def test_session_affinity_keeps_a_client_on_one_pod(caller: Caller, sticky: str) -> None:
    def count_pods() -> object:
        seen = caller.call("pods", sticky)
        return len(seen) if isinstance(seen, list) else seen

    wait_for(count_pods, 1, seconds=15)


@pytest.mark.usefixtures("sticky")
def test_changed_session_affinity_reaches_kube_proxy() -> None:
    def affinity(*what: str) -> str:
        return kubectl("-n", MESHED, "get", *what, "-o", "jsonpath={..spec.sessionAffinity}", cluster="east")

    kubectl("-n", MESHED, "patch", "service/sticky", "-p", '{"spec": {"sessionAffinity": "None"}}')
    wait_for(partial(affinity, "serviceimport/sticky"), "None")
    wait_for(partial(affinity, "services", "-l", "multicluster.kubernetes.io/service-name=sticky"), "None", seconds=10)


def test_subset_needs_a_rule_only_in_the_cluster_of_the_caller(pods: list[str]) -> None:
    rule = resource("DestinationRule", "web", host="web", subsets=[{"name": "new", "labels": {"track": "new"}}])
    route = resource(
        "VirtualService", "web", hosts=["web"], http=[{"route": [{"destination": {"host": "web", "subset": "new"}}]}]
    )
    for pod in (pods[0], pods[-1]):
        kubectl("-n", MESHED, "label", "pod", pod, "track=new")
        for caller in (REMOTE, LOCAL):
            with applied(rule, route, cluster=caller.cluster):
                wait_for(partial(caller.call, "pods_on_one_connection", WEB), [pod])
        kubectl("-n", MESHED, "label", "pod", pod, "track-")


@pytest.mark.slow
def test_rollout_without_federation_servers_fails_no_request(pods: list[str]) -> None:
    wait_answered_by(pods)
    wait_reachable("web")
    with without_servers():
        # East still lists this pod, and expects the identity of the gateways for it.
        kubectl("-n", MESHED, "scale", "deployment/web-plain", "--replicas=0")
        kubectl("-n", MESHED, "wait", "--for=delete", f"pod/{pods[-1]}")
        with REMOTE.during("load", WEB, True) as meshed, REMOTE_PLAIN.during("load", WEB, False) as plain:
            replace_pods(MESHED, "web")
        assert (list(meshed.result()), list(plain.result())) == (["200"], ["200"]), (meshed.result(), plain.result())


def test_recreated_pod_keeps_its_name_and_address() -> None:
    pods, service, export = server("db")
    pods |= {"kind": "StatefulSet"}
    pods["spec"] |= {"serviceName": "db", "replicas": 2, "podManagementPolicy": "Parallel"}
    service["spec"]["clusterIP"] = "None"
    name = f"db-1.west.{host('db', domain='clusterset')}"
    with applied(pods, service, export):
        for caller in PLAIN_AND_SIDECAR:
            wait_for(partial(caller.call, "pods", name), ["db-1"], seconds=120)
        address = REMOTE_PLAIN.exec("getent", "hosts", name).split()[0]
        kubectl("-n", MESHED, "delete", "pod", "db-1")
        for caller in (REMOTE, REMOTE_PLAIN):
            wait_for(partial(caller.call, "pods", address), ["db-1"], seconds=120)
