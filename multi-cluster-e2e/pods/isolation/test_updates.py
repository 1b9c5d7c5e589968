"""An error of a team stops no new pod, change or rollout of others."""

import json
from functools import partial

from isolation.team import (
    REGEX_THAT_RE2_REJECTS,
    SERVER,
    TEAM,
    TEAM_DOMAIN,
    UNUSED_ADDRESSES,
    at_gateway,
    field,
    from_neighbor_pod,
    lenient_admission,
    neighbor_route,
    restart_gateway,
    service_entry,
    team_route,
)
from support import ambient
from support.callers import LOCAL, LOCAL_AMBIENT
from support.lab import AMBIENT, MESHED, address, applied, host, kubectl, nodes, wait_for, wait_ready
from support.resources import resource, server
from workload import GREETING, HTTP, HTTPS

TO_TEAM = [{"name": "team", "port": HTTP}]


def test_new_pods_have_routes_beside_resources_that_envoy_would_reject() -> None:
    by_regex = {"match": [{"uri": {"regex": REGEX_THAT_RE2_REJECTS}}], "route": [{"destination": {"host": "team"}}]}
    # No validation can know which files the container of a proxy has.
    missing_file = {"tls": {"mode": "SIMPLE", "caCertificates": "/missing.pem"}}
    faulty = [
        service_entry("twice", address(TEAM, "team"), hosts=["a.test", "b.test"], addresses=UNUSED_ADDRESSES[:1]),
        resource("VirtualService", "regex", TEAM, hosts=["team"], http=[by_regex]),
        resource("DestinationRule", "file", TEAM, host="team", trafficPolicy=missing_file),
        team_route(
            "regex", matches=[{"path": {"type": "RegularExpression", "value": REGEX_THAT_RE2_REJECTS}}], backendRefs=TO_TEAM
        ),
    ]
    with applied(team_route("own", backendRefs=TO_TEAM)):
        # The neighbor's proxies get the team's routes and destinations.
        wait_for(lambda: [at_gateway(f"own.{TEAM_DOMAIN}"), LOCAL.call("responder", host("team", TEAM))], ["team", "team"])
        with lenient_admission(), applied(*faulty):
            wait_for(lambda: bool(field(TEAM, "httproute/regex", ".status.parents")), True)
            with applied(server("fresh")[0]):
                new_gateway = restart_gateway()
                assert at_gateway("other.test", gateway=new_gateway) == "server"
                wait_ready(MESHED, "fresh")
                # It may fail, and makes the sidecar load the team's Service.
                from_neighbor_pod("fresh", host("team", TEAM))
                assert from_neighbor_pod("fresh", SERVER) == "server"


def test_gateway_follows_its_routes_beside_an_invalid_secret_name() -> None:
    def add_and_delete_route(name: str) -> None:
        redirect = {"type": "RequestRedirect", "requestRedirect": {"hostname": "moved.test", "statusCode": 302}}
        with applied(neighbor_route(name, filters=[redirect])):
            wait_for(partial(at_gateway, f"{name}.test"), 302, seconds=20)
        wait_for(partial(at_gateway, f"{name}.test"), "server", seconds=20)

    add_and_delete_route("before")
    listener = {"name": "https", "port": HTTPS, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "trailing-space "}]}}
    with applied(resource("Gateway", "typo", TEAM, gatewayClassName="isthmus", listeners=[listener])):
        resolved = '.status.listeners[*].conditions[?(@.type=="ResolvedRefs")].status'
        wait_for(partial(field, TEAM, "gateways.gateway.networking.k8s.io/typo", resolved), "False")
        add_and_delete_route("after")


def test_node_proxies_roll_out_beside_a_pod_with_10000_excluded_ports() -> None:
    def proxies() -> dict[str, bool]:
        """Whether each one is ready. A replaced one may drain for 30 s, and does not count."""
        pods = json.loads(ambient.system("get", "pods", "-l", "app.kubernetes.io/name=isthmus-node", "-o", "json"))["items"]
        return {
            pod["metadata"]["name"]: any(it["ready"] for it in pod["status"].get("containerStatuses", []))
            for pod in pods
            if "deletionTimestamp" not in pod["metadata"]
        }

    def answered() -> list[object]:
        """The server requires mTLS, which the client does not use for an excluded port."""
        greeted = ("calls.is_answered", ambient.SERVER, GREETING, "", "hello", False)
        return LOCAL_AMBIENT.call_all([("calls.responder", ambient.SERVER), greeted])

    annotate = partial(kubectl, "-n", AMBIENT, "annotate", "pods", "-l", "app=client")
    # With gaps, so that no range can replace them.
    ports = ",".join(map(str, [GREETING, *range(30_000, 50_000, 2)]))
    with applied(ambient.strict()):
        wait_for(answered, ["server", True])
        annotate(f"isthmus.dev/exclude-outbound-ports={ports}")
        try:
            wait_for(answered, ["server", False])
            old = proxies()
            ambient.system("rollout", "restart", "daemonset/isthmus-node")
            wait_for(lambda: [is_ready and name not in old for name, is_ready in proxies().items()], [True] * len(nodes()), 120)
            assert answered() == ["server", False]
        finally:
            annotate("isthmus.dev/exclude-outbound-ports-")
        wait_for(answered, ["server", True])
