"""A team gets no address, pod or priority that belongs to others."""

import json
from functools import partial

import pytest

from isolation.team import (
    ENVOY_ADMIN,
    SERVER,
    TEAM,
    TEAM_CLIENT,
    TEAM_DOMAIN,
    UNUSED_ADDRESSES,
    at_gateway,
    cluster_ip,
    service_entry,
    team_route,
)
from support.callers import LOCAL, REMOTE, REMOTE_PLAIN, Caller
from support.lab import PLAIN, POOL, SYSTEM, Json, address, applied, apply, host, kubectl, wait_for
from support.resources import resource
from workload import GREETING, HTTP, TCP


@pytest.mark.parametrize(("namespace", "caller"), [(TEAM, TEAM_CLIENT), (SYSTEM, LOCAL)], ids=["team", "root"])
def test_service_keeps_its_address(namespace: str, caller: Caller) -> None:
    """The caller follows the entry, as its second address shows. Over TCP, the team's pod greets and the Service echoes."""
    unused = UNUSED_ADDRESSES[0]
    entry = service_entry("taken", address(TEAM, "team"), namespace=namespace, addresses=[cluster_ip("server"), unused])
    entry["spec"]["ports"].append({"number": TCP, "name": "tcp", "protocol": "TCP", "targetPort": GREETING})

    def answers(client: Caller, name: str) -> list[object]:
        return client.call_all([("calls.responder", name), ("calls.first_line", name, TCP, "ping\n")])

    with applied(entry):
        wait_for(partial(answers, caller, unused), ["team", "hello\n"])
        for client in {caller, LOCAL}:
            assert answers(client, SERVER) == ["server", "ping\n"], str(client)


def test_route_does_not_reach_the_admin_port_of_a_shared_gateway() -> None:
    # The agent reads each kind in order, so it has all resources when the last route works.
    entries = [
        service_entry("address", "127.0.0.1", ENVOY_ADMIN),
        service_entry("name", "localhost", ENVOY_ADMIN, resolution="DNS"),
        service_entry("own", address(TEAM, "team")),
    ]
    names, backend = [entry["metadata"]["name"] for entry in entries], {"group": "networking.istio.io", "kind": "Hostname"}
    routes = [team_route(name, backendRefs=[{**backend, "name": f"{name}.test", "port": HTTP}]) for name in names]
    with applied(*entries, *routes):
        wait_for(partial(at_gateway, f"own.{TEAM_DOMAIN}", "/server_info"), "team")
        for name in ("address", "name"):
            assert at_gateway(f"{name}.{TEAM_DOMAIN}", "/server_info") in (500, 503), name


def test_endpoint_slice_does_not_export_the_pod_of_another_namespace() -> None:
    """The east-west gateway enforces the policy of a pod without a sidecar, so another export could bypass it."""
    ports, borrowed = [{"name": "http", "port": HTTP}], host("borrowed", TEAM, "clusterset")
    deny = resource("AuthorizationPolicy", "deny", PLAIN, selector={"matchLabels": {"app": "server"}}, action="DENY", rules=[{}])

    def endpoints(pod: str) -> Json:
        endpoint_slice = resource("EndpointSlice", "borrowed", TEAM)
        endpoint_slice["metadata"]["labels"] = {"kubernetes.io/service-name": "borrowed"}
        endpoint = {"addresses": [pod], "conditions": {"ready": True}}
        return endpoint_slice | {"addressType": "IPv4", "ports": ports, "endpoints": [endpoint]}

    def responders(name: str, count: int = 1) -> set[str]:
        """Without failures. The requests are half a second apart."""
        results = POOL.map(lambda caller: caller.call_all([("calls.responder", name)] * count, 0.5), (REMOTE, REMOTE_PLAIN))
        return {seen for of_caller in results for seen in of_caller if isinstance(seen, str)}

    service, export = resource("Service", "borrowed", TEAM, ports=ports), resource("ServiceExport", "borrowed", TEAM)
    with applied(deny, service, endpoints(address(TEAM, "team")), export):
        wait_for(partial(responders, host("server", PLAIN, "clusterset")), set())
        for caller in (REMOTE, REMOTE_PLAIN):
            wait_for(partial(caller.call, "responder", borrowed), "team")
        apply(endpoints(address(PLAIN, "server")))
        wait_for(lambda: "team" in responders(borrowed), False)
        assert not responders(borrowed, 6)


def test_only_the_gateway_of_a_root_namespace_has_a_priority_class() -> None:
    def has_priority() -> dict[str, bool]:
        """By the namespace of each Deployment that the agent runs for the selector."""
        deployments = kubectl("get", "deployments", "--all-namespaces", "--field-selector=metadata.name=chosen", "-o", "json")
        return {
            item["metadata"]["namespace"]: "priorityClassName" in item["spec"]["template"]["spec"]
            for item in json.loads(deployments)["items"]
        }

    def gateway(namespace: str) -> Json:
        servers = [{"port": {"number": HTTP, "name": "http", "protocol": "HTTP"}, "hosts": ["*"]}]
        own = resource("Gateway", "own", namespace, selector={"app": "chosen"}, servers=servers)
        return own | {"apiVersion": "networking.istio.io/v1"}

    with applied(gateway(TEAM)):
        wait_for(has_priority, {TEAM: False}, seconds=30)
        with applied(gateway(SYSTEM)):
            wait_for(has_priority, {TEAM: False, SYSTEM: True}, seconds=30)
    wait_for(has_priority, {})
