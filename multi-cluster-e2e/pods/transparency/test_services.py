"""The rows of the differential test that need a Service of their own: failures, changes, session affinity and addresses."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.lab import AMBIENT, MESHED, PLAIN, POOL, applied, host, kubectl, pod_field, wait_for, wait_ready
from support.resources import resource, server
from workload import CLOSED, HTTP, TCP, UNDECLARED

pytestmark = pytest.mark.usefixtures("all_pods")
# The first path to PLAIN has no mesh. Sidecars cannot refuse a connection.
WITHOUT_SIDECAR = [
    (LOCAL_PLAIN, "cluster"),
    (LOCAL_PLAIN, "clusterset"),
    (LOCAL_AMBIENT, "cluster"),
    (REMOTE_PLAIN, "clusterset"),
    (REMOTE_AMBIENT, "clusterset"),
]
PATHS = [*WITHOUT_SIDECAR, (LOCAL, "cluster"), (REMOTE, "clusterset")]
Paths = list[tuple[Caller, str]]


@contextmanager
def exported(name: str, namespace: str, selector: dict[str, str], port: int, **spec: Any) -> Iterator[None]:
    service = resource("Service", name, namespace, selector=selector, ports=[{"name": "any", "port": port}], **spec)
    with applied(service, resource("ServiceExport", name, namespace)):
        yield


def observe(paths: Paths, name: str, namespace: str, function: str, *arguments: object) -> dict[str, Any]:
    def call(path: tuple[Caller, str]) -> tuple[str, Any]:
        caller, domain = path
        return f"{caller} via {domain}", caller.call(function, host(name, namespace, domain), *arguments)

    return dict(POOL.map(call, paths))


def wait_on_all(paths: Paths, expected: object, *call: Any) -> None:
    wait_for(lambda: {path: seen for path, seen in observe(paths, *call).items() if seen != expected}, {})


def patch(name: str, namespace: str, **spec: Any) -> None:
    kubectl("-n", namespace, "patch", f"service/{name}", "--type=merge", "--patch", json.dumps({"spec": spec}))


@pytest.mark.parametrize("namespace", [PLAIN, MESHED, AMBIENT])
@pytest.mark.parametrize(("name", "app"), [("empty", "none"), ("closed", "server")])
def test_known_failure_refuses_connections(name: str, app: str, namespace: str) -> None:
    # kube-proxy refuses with ICMP, which the kernel limits. On a bridge, its redirects use up that limit.
    paths = WITHOUT_SIDECAR[1:] if name == "empty" else WITHOUT_SIDECAR
    with exported(name, namespace, {"app": app}, CLOSED):
        wait_on_all(paths, ["refused"], name, namespace, "handshakes", CLOSED)

        patch(name, namespace, selector={"app": "server"}, ports=[{"name": "any", "port": CLOSED, "targetPort": TCP}])
        wait_on_all(WITHOUT_SIDECAR, "ping\n", name, namespace, "first_line", CLOSED, "ping\n")


@pytest.fixture(scope="module", params=[PLAIN, MESHED, AMBIENT])
def namespace_with_colors(request: pytest.FixtureRequest) -> Iterator[str]:
    """It has the Deployments `blue` and `green`. A sidecar of `blue` keeps the addresses of clients."""
    namespace: str = request.param
    blue, green = (server(color, namespace)[0] for color in ("blue", "green"))
    blue["spec"]["template"]["metadata"]["annotations"] = {"isthmus.dev/client-address": "original"}
    with applied(blue, green):
        for color in ("blue", "green"):
            wait_ready(namespace, color)
        yield namespace


def label(namespace: str, color: str, value: str) -> None:
    kubectl("-n", namespace, "label", "pods", "-l", f"app={color}", "--overwrite", value)


def test_changes_of_a_service_fail_no_request(namespace_with_colors: str) -> None:
    namespace = namespace_with_colors
    change = partial(patch, "web", namespace)

    def wait_until_answered_by(color: str) -> None:
        wait_for(partial(REMOTE_PLAIN.call, "responder", host("web", namespace, "clusterset")), color)

    with exported("web", namespace, {"app": "blue"}, HTTP), ExitStack() as stack:
        wait_on_all(PATHS, 200, "web", namespace, "status")
        loads = {
            f"{caller} via {domain}": stack.enter_context(caller.during("load", host("web", namespace, domain), False))
            for caller, domain in PATHS
        }

        for color in ("green", "blue") * 4:
            change(selector={"app": color})
            wait_until_answered_by(color)
        for target in (UNDECLARED, HTTP) * 2:
            change(ports=[{"name": "any", "port": HTTP, "targetPort": target}])
            wait_until_answered_by("blue")
        for kind in ("NodePort", "ClusterIP"):
            change(type=kind)
            wait_until_answered_by("blue")

        label(namespace, "blue", "serves=yes")
        change(selector={"app": None, "serves": "yes"})
        for new, old in (("green", "blue"), ("blue", "green")):
            label(namespace, new, "serves=yes")
            label(namespace, old, "serves-")
            wait_until_answered_by(new)

    results = {path: load.result() for path, load in loads.items()}
    assert all(list(counts) == ["200"] for counts in results.values()), results


def test_client_keeps_its_pod_while_pods_are_added(namespace_with_colors: str) -> None:
    namespace = namespace_with_colors
    blue = pod_field(namespace, "blue", "metadata.name")
    label(namespace, "blue", "sticky=yes")

    with exported("sticky", namespace, {"sticky": "yes"}, HTTP, sessionAffinity="ClientIP"):
        with exported("balanced", namespace, {"sticky": "yes"}, HTTP):
            wait_on_all(PATHS, [blue], "sticky", namespace, "pods")
            label(namespace, "green", "sticky=yes")
            both = sorted([blue, pod_field(namespace, "green", "metadata.name")])
            wait_on_all(PATHS, both, "balanced", namespace, "pods")

        seen = observe(PATHS, "sticky", namespace, "pods")
        assert all(pods == [blue] for pods in seen.values()), seen


@pytest.mark.parametrize("caller", [LOCAL_PLAIN, LOCAL, LOCAL_AMBIENT], ids=str)
def test_application_sees_the_address_of_its_client(caller: Caller, namespace_with_colors: str) -> None:
    """In both IP families. Probes have another address."""
    clients = pod_field(caller.namespace, "client", "status.podIPs[*].ip").split()
    servers = pod_field(namespace_with_colors, "blue", "status.podIPs[*].ip").split()

    for client, address in zip(clients, servers, strict=True):
        assert caller.call("first_line", address, TCP, "addresses\n") == f"{client} {address}\n"
        seen = caller.call("seen", address, {}, "/addresses")
        assert seen["client"] == client and seen["probes"] and not {client, address} & set(seen["probes"]), seen


def test_sidecar_has_one_address_for_clients_and_one_for_probes() -> None:
    seen = LOCAL.call("seen", host("server"), {}, "/addresses")
    assert seen == {"client": "169.254.15.6", "probes": ["169.254.15.21"]}
