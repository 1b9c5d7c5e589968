"""A team without privileges, and its neighbor: the namespace MESHED, which shares its ingress gateway."""

import json
from contextlib import AbstractContextManager
from typing import Any

from support.callers import LOCAL_PLAIN, Caller
from support.lab import MESHED, Json, applied, host, kubectl, restart, run
from support.resources import INGRESS, resource
from workload import HTTP

# Its client has a sidecar. Its server `team` has none, so that any proxy can reach it.
TEAM = "e2e-team"
TEAM_CLIENT = Caller("west", TEAM)
SERVER, EDGE = host("server"), host(INGRESS)
# The hosts that the neighbor's Gateway offers to other namespaces, on the port of its own routes.
TEAM_DOMAIN, SHARED_LISTENER = "team.test", "teams"
# No pod or Service has these addresses, and the nodes keep their packets inside the lab.
UNUSED_ADDRESSES = ["10.255.0.1", "10.255.0.2", "10.255.0.3"]
# Valid for the regex crate of Rust, but RE2 allows only 1,000 repetitions.
REGEX_THAT_RE2_REJECTS = "/[0-9]{2,1001}"
ENVOY_ADMIN, AGENT_PAGES = 15000, 15014


def lenient_admission() -> AbstractContextManager[None]:
    """Beside the webhook of an Istio, the agent only warns about invalid resources of Istio's kinds."""
    metadata = {"name": "fake-istio", "labels": {"app": "istiod"}}
    return applied(
        {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": metadata}
    )


def field(namespace: str, name: str, path: str) -> str:
    return kubectl("-n", namespace, "get", name, "-o", f"jsonpath={{{path}}}")


def cluster_ip(service: str) -> str:
    """Of a Service of the neighbor."""
    return field(MESHED, f"service/{service}", ".spec.clusterIP")


def newest_pod_address(namespace: str, selector: str) -> str:
    pods = ("pods", "-l", selector, "--sort-by=.metadata.creationTimestamp")
    return kubectl("-n", namespace, "get", *pods, "-o", "jsonpath={.items[*].status.podIP}").split()[-1]


def problems() -> list[Json]:
    return list(json.loads(run("isthmus", "check", "--output=json", check=False).stdout)["problems"])


def service_entry(name: str, endpoint: str, target: int = HTTP, namespace: str = TEAM, **more: Any) -> Json:
    """For the host `NAME.test`."""
    port = {"number": HTTP, "name": "http", "protocol": "HTTP", "targetPort": target}
    spec = {"hosts": [f"{name}.test"], "ports": [port], "resolution": "STATIC", "endpoints": [{"address": endpoint}]}
    return resource("ServiceEntry", name, namespace, **(spec | more))


def team_route(name: str, **rule: Any) -> Json:
    """For the host `NAME.team.test` at the neighbor's Gateway."""
    parent = {"name": "edge", "namespace": MESHED, "sectionName": SHARED_LISTENER}
    return resource("HTTPRoute", name, TEAM, parentRefs=[parent], hostnames=[f"{name}.{TEAM_DOMAIN}"], rules=[rule])


def neighbor_route(name: str, **rule: Any) -> Json:
    """For the host `NAME.test`. Without it, the gateway sends this host to `server`."""
    parent = {"name": "edge", "sectionName": "http"}
    return resource("HTTPRoute", name, parentRefs=[parent], hostnames=[f"{name}.test"], rules=[rule])


def at_gateway(name: str, path: str = "/", gateway: str = EDGE) -> Any:
    return LOCAL_PLAIN.call("responder", gateway, name, path)


def from_neighbor_pod(deployment: str, name: str) -> Any:
    """The Deployment that answers a pod of the neighbor, or else the status."""
    command = ("exec", "-i", f"deployment/{deployment}", "-c", "app", "--", "python3", "-m", "workload.client")
    return json.loads(kubectl("-n", MESHED, *command, stdin=json.dumps([(0, "calls.responder", name)])))[0]


def restart_gateway() -> str:
    """Returns the address of the new pod as soon as it is ready. The old one serves for another 30 s."""
    restart(MESHED, INGRESS)
    return newest_pod_address(MESHED, "gateway.networking.k8s.io/gateway-name=edge")
