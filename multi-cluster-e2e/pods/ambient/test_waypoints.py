"""What waypoints do beside the transparency test and the policy matrix."""

import json
from collections.abc import Iterator
from functools import partial

import pytest

from support.ambient import node_proxies, reaches, system
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, POD_CALLERS, REMOTE_AMBIENT
from support.lab import (
    AMBIENT,
    WAYPOINT,
    Json,
    applied,
    host,
    kubectl,
    pod_field,
    replace_pods,
    run,
    stopped,
    wait_for,
    wait_ready,
)
from support.resources import INGRESS, resource, server, waypoint
from workload import HTTP

pytestmark = pytest.mark.usefixtures("all_pods")
SERVER, IMPORT = host("server", WAYPOINT), host("server", WAYPOINT, "clusterset")
ENVOYS = "waypoint-isthmus"
CANARY = {"version": "canary"}


def statuses(path: str = "/") -> list[object]:
    """What each kind of client gets."""
    direct = [
        (LOCAL_PLAIN, host(INGRESS, WAYPOINT)),
        (LOCAL_PLAIN, pod_field(WAYPOINT, "server", "status.podIP")),
        (LOCAL_AMBIENT, SERVER),
    ]
    return [caller.call("status", name, path) for caller, name in [*direct, *((caller, IMPORT) for caller in POD_CALLERS)]]


def deny(rule: Json, **selection: object) -> Json:
    return resource("AuthorizationPolicy", "deny", WAYPOINT, action="DENY", rules=[rule], **selection)


@pytest.fixture
def canary() -> Iterator[None]:
    rules = [
        {"matches": [{"headers": [{"name": "version", "value": "canary"}]}], "backendRefs": [{"name": "canary", "port": HTTP}]},
        {"backendRefs": [{"name": "server", "port": HTTP}]},
    ]
    parent = {"group": "", "kind": "Service", "name": "server", "port": HTTP}
    pods = server("canary", WAYPOINT, grace_seconds=8, lifecycle={"preStop": {"exec": {"command": ["sleep", "5"]}}})
    with applied(*pods, resource("HTTPRoute", "canary", WAYPOINT, parentRefs=[parent], rules=rules)):
        wait_ready(WAYPOINT, "canary")
        wait_for(lambda: LOCAL_AMBIENT.call("seen", SERVER, CANARY).get("pod", "")[:6], "canary")
        yield


def test_gateway_is_programmed() -> None:
    kubectl("-n", WAYPOINT, "wait", "gateways.gateway.networking.k8s.io/waypoint", "--for=condition=Programmed")


@pytest.mark.usefixtures("canary")
def test_destination_of_a_route_applies_its_policies_to_the_real_client() -> None:
    pod = f"{AMBIENT}/{pod_field(AMBIENT, 'client', 'metadata.name')}"
    explained = run("isthmus", "explain", f"{WAYPOINT}/server", "--pod", pod, "--context", "kind-west").stdout
    assert "The node proxy of" in explained and f"through the waypoint {ENVOYS}" in explained
    assert LOCAL_AMBIENT.call("seen", SERVER, {})["pod"].startswith("server")
    with applied(deny({"from": [{"source": {"namespaces": [AMBIENT]}}]}, selector={"matchLabels": {"app": "canary"}})):
        wait_for(partial(LOCAL_AMBIENT.call, "status", SERVER, "/", CANARY), 403)
        assert (LOCAL_AMBIENT.call("status", SERVER), LOCAL.call("status", SERVER, "/", CANARY)) == (200, 200)


@pytest.mark.slow
@pytest.mark.usefixtures("canary")
def test_pods_and_waypoints_are_replaced_without_a_failed_request() -> None:
    with LOCAL_AMBIENT.during("load", SERVER, True) as kept, LOCAL_PLAIN.during("load", host("canary", WAYPOINT), False) as new:
        replace_pods(WAYPOINT, "canary")
        replace_pods(WAYPOINT, ENVOYS)
    assert [list(kept.result()), list(new.result())] == [["200"]] * 2, (kept.result(), new.result())


def test_application_sees_only_the_verified_identity() -> None:
    forged = {"x-forwarded-client-cert": "URI=forged"}
    for caller, name in [(LOCAL_AMBIENT, SERVER), (REMOTE_AMBIENT, IMPORT), (LOCAL_PLAIN, SERVER)]:
        seen = json.dumps(caller.call("seen", name, forged))
        assert '"pod"' in seen and "forged" not in seen and "x-isthmus" not in seen
        assert (f"URI=spiffe://{caller.cluster}.lab/ns/{caller.namespace}/" in seen) == (caller != LOCAL_PLAIN)


def test_policy_for_the_gateway_applies_to_each_kind_of_client() -> None:
    target = {"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "waypoint"}
    with applied(deny({"to": [{"operation": {"paths": ["/admin"]}}]}, targetRefs=[target])):
        wait_for(lambda: set(statuses("/admin")), {403})
        assert set(statuses()) == {200}


def test_waypoint_validates_tokens_and_limits_each_client() -> None:
    jwks = json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": "c2VjcmV0"}]})
    with applied(resource("RequestAuthentication", "tokens", WAYPOINT, jwtRules=[{"issuer": "a", "jwks": jwks}])):
        wait_for(partial(LOCAL_AMBIENT.call, "status", SERVER, "/", {"authorization": "Bearer invalid"}), 401)
        assert reaches(LOCAL_AMBIENT, SERVER)
    with applied(resource("RateLimitPolicy", "limit", WAYPOINT, limits=[{"requests": 1, "seconds": 600, "perClient": True}])):
        wait_for(partial(LOCAL_AMBIENT.call, "status", SERVER), 429)
        assert reaches(LOCAL, SERVER)


def test_metrics_name_the_client_and_the_pod() -> None:
    wait_for(partial(reaches, REMOTE_AMBIENT, IMPORT), True)
    pods = kubectl("-n", WAYPOINT, "get", "pods", "-o", "name", "-l", "gateway.networking.k8s.io/gateway-name=waypoint").split()
    pages = [
        kubectl("get", "--raw", f"/api/v1/namespaces/{WAYPOINT}/pods/{pod[4:]}:15090/proxy/stats/prometheus") for pod in pods
    ]
    labels = [
        'istio_requests_total{reporter="destination"',
        'source_workload="client"',
        'source_cluster="east"',
        'destination_workload="server"',
        f'destination_service="{IMPORT}"',
    ]
    assert any(all(label in line for label in labels) for page in pages for line in page.splitlines())


@pytest.mark.slow
def test_service_fails_over_when_the_pods_behind_the_waypoint_are_gone() -> None:
    by_client = {"loadBalancer": {"consistentHash": {"useSourceIp": True}}}
    remote = [*waypoint(), *server("server", WAYPOINT)]
    with (
        applied(*remote, cluster="east"),
        applied(resource("DestinationRule", "import", WAYPOINT, host=IMPORT, trafficPolicy=by_client)),
    ):
        wait_ready(WAYPOINT, "server", "east")
        assert LOCAL_AMBIENT.call("pods", IMPORT) == [pod_field(WAYPOINT, "server", "metadata.name")]
        with stopped(WAYPOINT, "deployment/server", "west"):
            wait_for(partial(LOCAL_AMBIENT.call, "pods", IMPORT), [pod_field(WAYPOINT, "server", "metadata.name", "east")])
    wait_ready(WAYPOINT, "server")


def test_no_client_reaches_a_pod_whose_waypoint_is_missing() -> None:
    label = ["-n", WAYPOINT, "label", "pods", "-l", "app=server"]
    kubectl(*label, "isthmus.dev/use-waypoint=missing")
    try:
        wait_for(lambda: 200 in statuses(), False)
        assert LOCAL_AMBIENT.call("command", SERVER, "ping") == "ping\n"
        assert "the waypoint missing has no ready pod" in system("logs", "--tail=50", node_proxies()[0])
        wait_for(lambda: "the waypoint missing of" in run("isthmus", "check", check=False).stdout, True)
    finally:
        kubectl(*label, "isthmus.dev/use-waypoint-")
    wait_for(lambda: set(map(str, statuses())), {"200"})
