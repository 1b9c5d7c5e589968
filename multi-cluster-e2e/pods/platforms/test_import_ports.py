"""Only the pods and nodes of a cluster may use its ports for imports, even if other machines have a route to its pods."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from support.callers import REMOTE_PLAIN
from support.cli import problems
from support.components import GATEWAY
from support.lab import PLAIN, SYSTEM, container_address, docker, host, kubectl, nodes, wait_for

pytestmark = pytest.mark.usefixtures("sidecar_pods")
east = partial(kubectl, cluster="east")


def import_port() -> int:
    selector = "multicluster.kubernetes.io/service-name=server"
    [found, *_] = json.loads(east("-n", PLAIN, "get", "endpointslices", "-l", selector, "-o", "json"))["items"]
    return next(int(port["port"]) for port in found["ports"] if port["name"] == "http")


def status(node: str, address: str, port: int, path: str = "/") -> str:
    """The HTTP status for a process in the network of the node, or 000."""
    curl = f"curl -s --noproxy '*' --max-time 30 -o /dev/null -w '%{{http_code}}' http://{address}:{port}{path}"
    return docker("exec", node, "sh", "-c", f"{curl} || true")


@contextmanager
def routed(node: str, address: str, via: str) -> Iterator[None]:
    docker("exec", node, "ip", "route", "replace", address, "via", via)
    try:
        yield
    finally:
        docker("exec", node, "ip", "route", "del", address)


def denial() -> str:
    return problems().get("imports_incomplete", "")


def test_only_pods_and_nodes_of_the_cluster_use_its_imports() -> None:
    wait_for(partial(REMOTE_PLAIN.call, "status", host("server", PLAIN, "clusterset")), 200)
    pods = json.loads(east("-n", SYSTEM, "get", "pods", "-l", f"app.kubernetes.io/name={GATEWAY}", "-o", "json"))["items"]
    gateway = next(pod for pod in pods if "deletionTimestamp" not in pod["metadata"])
    address = next(entry["ip"] for entry in gateway["status"]["podIPs"] if "." in entry["ip"])
    port = import_port()
    for node in nodes("east"):
        assert status(node, address, port) == "200", f"{node} cannot use the import"

    outsider = nodes("west")[0]
    with routed(outsider, address, container_address(gateway["spec"]["nodeName"])):
        assert status(outsider, address, 15020, "/livez") == "200", "the route to the gateway does not work"
        wait_for(partial(status, outsider, address, port), "000")

    wait_for(lambda: container_address(outsider) in denial(), True)
    # Later tests expect a healthy clusterset.
    wait_for(denial, "", seconds=120)
