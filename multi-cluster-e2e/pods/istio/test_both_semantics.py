"""The same resources with the default semantics and with Istio's. docs/reference/istio.md lists the differences."""

from collections.abc import Iterator
from functools import partial

import pytest

from support.callers import REMOTE
from support.istio import EAST
from support.lab import MESHED, PLAIN, Json, applied, apply, host, wait_for, wait_ready
from support.resources import resource, server
from workload import HTTP

# What the client sees with the default semantics, and with Istio's.
DIFFERENCES = {
    "path after a rewrite of /api to /": ("/users", "//users"),
    "VirtualService of another namespace applies": (False, True),
    "VirtualService of a headless Service applies": (False, True),
    "status with a DENY policy in istio-system": (200, 403),
}


def route(service: str, namespace: str = MESHED, **rule: object) -> Json:
    rule |= {"headers": {"request": {"set": {"x-routed": "yes"}}}, "route": [{"destination": {"host": host(service)}}]}
    return resource("VirtualService", service, namespace, hosts=[host(service)], http=[rule])


@pytest.fixture(scope="module", autouse=True)
def pods(sidecar_pods: None) -> Iterator[None]:
    service = partial(resource, "Service", selector={"app": "meaning"}, ports=[{"name": "http", "port": HTTP}])
    deny = [{"to": [{"operation": {"paths": ["/denied"], "ports": [str(HTTP)]}}]}]
    objects = [
        server("meaning")[0],
        service("rewritten"),
        route("rewritten", match=[{"uri": {"prefix": "/api"}}], rewrite={"uri": "/"}),
        service("foreign"),
        route("foreign", PLAIN),
        service("direct", clusterIP="None"),
        route("direct"),
        resource(
            "AuthorizationPolicy", "deny", "istio-system", selector={"matchLabels": {"app": "meaning"}}, action="DENY", rules=deny
        ),
    ]
    apply(resource("Namespace", "istio-system"), cluster=EAST)
    with applied(*objects, cluster=EAST):
        wait_ready(MESHED, "meaning", EAST)
        yield


def observe() -> dict[str, object]:
    def is_routed(service: str) -> object:
        seen = REMOTE.call("seen", host(service), {})
        return seen.get("error") or "x-routed" in seen["headers"]

    path = REMOTE.call("seen", host("rewritten"), {}, "/api/users").get("path")
    seen = [path, is_routed("foreign"), is_routed("direct"), REMOTE.call("status", host("foreign"), "/denied")]
    return dict(zip(DIFFERENCES, seen, strict=True))


@pytest.mark.smoke
def test_default_semantics() -> None:
    wait_for(observe, {name: default for name, (default, _) in DIFFERENCES.items()})


@pytest.mark.usefixtures("istio_semantics")
def test_semantics_of_istio() -> None:
    wait_for(observe, {name: istio for name, (_, istio) in DIFFERENCES.items()})
