"""A team applies several hundred resources, valid and invalid, while its neighbor works under load."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from isolation.generator import GATEWAY_API, HOSTS, LABEL, Addresses, Generator, qualified_kind
from isolation.team import (
    EDGE,
    SERVER,
    TEAM,
    TEAM_CLIENT,
    at_gateway,
    cluster_ip,
    from_neighbor_pod,
    lenient_admission,
    neighbor_route,
    problems,
    restart_gateway,
)
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE
from support.lab import (
    MESHED,
    POOL,
    WAYPOINT,
    Json,
    address,
    applied,
    apply,
    host,
    kubectl,
    replace_pods,
    run,
    wait_for,
    wait_ready,
)
from support.load import Paths, load
from support.resources import CPU_SHARE, INGRESS, policy, resource, server
from workload import HTTP, TCP

SEED = 1
SHOP = host("shop")
PATHS: Paths = {
    LOCAL: [SERVER],
    LOCAL_PLAIN: [EDGE],
    LOCAL_AMBIENT: [host("server", WAYPOINT)],
    REMOTE: [host("server", domain="clusterset")],
}
DENY_ADMIN = policy(action="DENY", rules=[{"to": [{"operation": {"paths": ["/admin"], "ports": [str(HTTP)]}}]}])


def create(resources: list[Json]) -> tuple[list[Json], str]:
    """Returns the resources that were not stored, and the errors."""
    command = ("kubectl", "--context=kind-west", "create", "--validate=false", "-o", "name", "-f", "-")
    result = run(*command, stdin="\n".join(map(json.dumps, resources)), check=False)
    stored = set(result.stdout.split())
    return [item for item in resources if f"{qualified_kind(item)}/{item['metadata']['name']}" not in stored], result.stderr


def store(resources: list[Json]) -> None:
    """What the webhook rejects is submitted again, as in a cluster that also has an Istio."""
    rejected, errors = create(resources)
    by_webhook = errors.count('admission webhook "validation.isthmus.dev" denied')
    with lenient_admission():
        missing, errors = create(rejected)
    invalid = len(rejected) - len(missing)
    print(f"seed {SEED}: {len(resources)} resources, the webhook rejects {by_webhook}, {invalid} are stored anyway")
    generated, absent = (Counter(map(qualified_kind, items)) for items in (resources, missing))
    assert not [kind for kind, count in absent.items() if count > generated[kind] * 2 / 3], errors
    assert len(resources) - len(missing) >= 300 and by_webhook >= 20 and invalid >= 20, errors


def remove(resources: list[Json]) -> None:
    kubectl("-n", TEAM, "delete", ",".join(set(map(qualified_kind, resources))), "-l", LABEL, "--wait=false")


def has_route_at_shared_gateway() -> bool:
    routes = json.loads(kubectl("-n", TEAM, "get", f"httproutes.{GATEWAY_API}", "-o", "json"))["items"]
    return any(
        (parent["parentRef"]["name"], condition["type"], condition["status"]) == ("edge", "Accepted", "True")
        for route in routes
        for parent in route.get("status", {}).get("parents", [])
        for condition in parent["conditions"]
    )


@contextmanager
def failing_team_server() -> Iterator[None]:
    """A request of the neighbor that reaches it must not count as a success."""
    in_pod = partial(kubectl, "-n", TEAM, "exec", "deployment/team", "--")
    in_pod("touch", "/tmp/fail")
    try:
        yield
    finally:
        in_pod("rm", "/tmp/fail")


def shop() -> list[Json]:
    pods, service, _ = server("shop", grace_seconds=8, lifecycle={"preStop": {"sleep": {"seconds": 5}}}, resources=CPU_SHARE)
    strict = resource("PeerAuthentication", "shop", selector=pods["spec"]["selector"], mtls={"mode": "STRICT"})
    return [strict, pods, service]


def routes_to(backend: str) -> list[Json]:
    """The neighbor's routes for `shop`: at its gateway, and for its sidecars."""
    backends = [{"name": backend, "port": HTTP}]
    parent = {"group": "", "kind": "Service", "name": "shop", "port": HTTP}
    in_mesh = resource("HTTPRoute", "shop-mesh", parentRefs=[parent], rules=[{"backendRefs": backends}])
    return [neighbor_route("shop", backendRefs=backends), in_mesh]


def shop_responders() -> list[object]:
    return [at_gateway("shop.test"), LOCAL.call("responder", SHOP)]


def admin_statuses() -> list[object]:
    return [at_gateway("", "/admin"), LOCAL.call("responder", SERVER, "", "/admin")]


def test_neighbor_sees_no_difference() -> None:
    addresses = Addresses(address(TEAM, "team"), address(MESHED, "server"), cluster_ip("server"), cluster_ip(INGRESS))
    resources = Generator(SEED, addresses).resources()
    with applied(DENY_ADMIN), failing_team_server():
        wait_for(admin_statuses, [403, 403])
        with load(PATHS, creates_pods=False) as results, ExitStack() as stack:
            stack.callback(remove, resources)
            storing = POOL.submit(store, resources)
            # The removal must not overtake it after a failure.
            stack.callback(storing.exception)
            stack.enter_context(applied(*shop(), *routes_to("server")))
            wait_ready(MESHED, "shop")
            storing.result()

            # The agent has read the resources of the team, and applies some.
            wait_for(lambda: any(f"{TEAM}/" in found["text"] for found in problems()), True)
            wait_for(has_route_at_shared_gateway, True)
            # A sidecar loads a destination only when its pod uses it.
            using = POOL.submit(TEAM_CLIENT.call_all, [("calls.responder", name) for name in HOSTS if ".svc." in name])

            assert from_neighbor_pod("shop", SERVER) == "server"
            wait_for(shop_responders, ["server", "server"])
            apply(*routes_to("shop"))
            wait_for(shop_responders, ["shop", "shop"])

            with LOCAL.during("load", SHOP, True) as during_restart:
                restarted_at = time.time() - results.started
                restarting = POOL.submit(restart_gateway)
                replace_pods(MESHED, "shop")
                new_gateway = restarting.result()
            assert list(during_restart.result()) == ["200"], during_restart.result()
            assert [at_gateway(name, gateway=new_gateway) for name in ("shop.test", "other.test")] == ["shop", "server"]
            assert [from_neighbor_pod("shop", name) for name in (SERVER, host("server", WAYPOINT))] == ["server", "server"]

            assert admin_statuses() == [403, 403]
            assert LOCAL_PLAIN.call("is_answered", SHOP, TCP, "ping\n", "ping", False) is False, "the new pod requires mTLS"
            using.result()
    assert not results.failed("request", "lookup")
    # The old pod of the gateway takes its connections with it.
    assert not [it for it in results.failed("connection") if EDGE not in it.path or it.seconds < restarted_at]
