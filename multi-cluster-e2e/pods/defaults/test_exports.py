"""West exports a server without a proxy. Only its east-west gateways can protect it."""

import json
from typing import Any

import pytest

from labels import shop
from support import cli
from support.callers import LOCAL_PLAIN, REMOTE_PLAIN
from support.cli import WEST
from support.lab import MESHED, PLAIN, address, applied, host, kubectl, run, wait_for
from support.resources import resource
from workload import HTTP

IMPORT = host("server", PLAIN, "clusterset")
GATEWAY_OF_EAST = "spiffe://east.lab/isthmus/gateway"


def source(**fields: list[str]) -> list[Any]:
    return [{"from": [{"source": fields}]}]


# The `spec` of a policy, and whether it admits the client in east. Adjacent rows differ in that.
RULES: dict[str, tuple[dict[str, Any], bool]] = {
    "allow nothing": ({}, False),
    "allow east": ({"rules": source(principals=["east.lab/*"])}, True),
    "allow an account that has no proxy": ({"rules": source(principals=[f"east.lab/ns/{PLAIN}/sa/default"])}, False),
    "deny another port": ({"action": "DENY", "rules": [{"to": [{"operation": {"ports": ["1"]}}]}]}, True),
    "allow a method": ({"rules": [{"to": [{"operation": {"methods": ["GET"]}}]}]}, False),
}


def is_answered(name: str = IMPORT) -> bool:
    return bool(REMOTE_PLAIN.call("status", name) == 200)


def checked(client: str) -> list[str]:
    arguments = ("--from", client, "--to", f"server.{PLAIN}", f"--port={HTTP}", "-o", "json")
    [port] = json.loads(run("isthmus", "authz", "check", WEST, *arguments, check=False).stdout)["ports"]
    return [decision["verdict"] for decision in port["decisions"]]


def in_matrix(client: str) -> list[str]:
    pairs = cli.report("authz", "matrix", WEST)
    [pair] = (pair for pair in pairs if (pair["service"], pair["client"]) == (f"{PLAIN}/server:{HTTP}", client))
    return [decision["verdict"] for decision in pair["decisions"]]


def conditions(name: str, field: str) -> str:
    return kubectl("-n", PLAIN, "get", name, "-o", f"jsonpath={{.status.conditions[*].{field}}}")


@pytest.mark.parametrize("rule", RULES)
def test_policy_protects_an_export_as_the_commands_say(rule: str) -> None:
    spec, is_allowed = RULES[rule]
    verdict = ["allowed" if is_allowed else "refused"]
    wait_for(is_answered, True)

    with applied(resource("AuthorizationPolicy", "test", PLAIN, selector={"matchLabels": {"app": "server"}}, **spec)):
        wait_for(lambda: conditions("authorizationpolicy/test", "reason"), "GatewayOnly")
        wait_for(is_answered, is_allowed)
        wait_for(lambda: [checked("east/none"), checked(f"{REMOTE_PLAIN}/default"), in_matrix(GATEWAY_OF_EAST)], [verdict] * 3)

        assert "Clients in this cluster" in conditions("authorizationpolicy/test", "message")
        assert LOCAL_PLAIN.call("status", host("server", PLAIN)) == 200
        assert checked(f"{PLAIN}/default") == ["allowed"]


def test_webhook_rejects_a_misspelled_policy() -> None:
    policy = resource("AuthorizationPolicy", "test", PLAIN, rules=[{"to": [{"operation": {"method": ["GET"]}}]}])
    create = ("kubectl", WEST, "create", "--dry-run=server", "-f", "-")
    wait_for(lambda: "did you mean methods?" in run(*create, stdin=json.dumps(policy), check=False).stderr, True)


def test_check_names_a_policy_that_needs_proxies() -> None:
    with applied(resource("PeerAuthentication", "test", PLAIN, mtls={"mode": "STRICT"})):
        wait_for(lambda: conditions("peerauthentication/test", "reason"), "MeshDisabled")
        wait_for(lambda: "has no effect without proxies" in run("isthmus", "check", "-o", "json", check=False).stdout, True)


def test_endpoint_slice_exports_no_pod_of_another_namespace() -> None:
    """The Service is in MESHED, and lists the server in PLAIN."""
    ports = [{"name": "http", "port": HTTP}]
    endpoints = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "foreign", "namespace": MESHED, "labels": {"kubernetes.io/service-name": "foreign"}},
        "addressType": "IPv4",
        "ports": ports,
        "endpoints": [{"addresses": [address(PLAIN, "server")]}],
    }
    grant = {
        "apiVersion": "gateway.networking.k8s.io/v1beta1",
        "kind": "ReferenceGrant",
        "metadata": {"name": "foreign", "namespace": PLAIN},
        "spec": {"from": [{"group": "", "kind": "Service", "namespace": MESHED}], "to": [{"group": "", "kind": "Pod"}]},
    }
    name = host("foreign", MESHED, "clusterset")

    with applied(resource("Service", "foreign", ports=ports), endpoints, resource("ServiceExport", "foreign")):
        with applied(grant):
            wait_for(lambda: is_answered(name), True)
        wait_for(lambda: is_answered(name), False)


@pytest.mark.usefixtures("labeled_shop")
def test_failover_endpoints_end_with_the_role_of_the_agent() -> None:
    """So an uninstall without hooks deletes them too."""
    role = kubectl("get", "clusterrole/isthmus-agent", "-o", "jsonpath={.metadata.uid}", cluster="east")

    def owners() -> set[str]:
        slices = shop.items("endpointslices", "-l", "isthmus.dev/failover-endpoints")
        return {owner["uid"] for one in slices for owner in one["metadata"]["ownerReferences"]}

    wait_for(owners, {role})
