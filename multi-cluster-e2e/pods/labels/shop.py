"""An application of four services in both clusters. Its manifests know nothing of Isthmus, and its clients run in east."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from support.callers import REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.exporters import exporter
from support.lab import POOL, Json, apply, clusters, host, kubectl, pod_field, wait_for, wait_ready
from support.resources import client
from workload import UDP

SHOP = "e2e-shop"
CLIENTS = [REMOTE_PLAIN, REMOTE, REMOTE_AMBIENT]
# Each service calls the next one by its short name.
SERVICES = ["front", "details", "reviews", "ratings"]
LABELS = ["isthmus.dev/export=true", "isthmus.dev/cluster-local=failover"]

# For each client, the start and the route of its requests.
Requests = dict[str, list[tuple[float, str]]]


def manifests(service: str, cluster: str) -> list[Json]:
    pods, plain_service, _ = exporter(service, cluster)
    plain_service["spec"]["ports"].append({"name": "udp", "port": UDP, "protocol": "UDP"})
    for item in (pods, plain_service):
        item["metadata"]["namespace"] = SHOP
    return [pods, plain_service]


def install() -> None:
    for cluster in clusters():
        *namespace_and_files, _ = client(Caller(cluster, SHOP))
        apply(*namespace_and_files, *(item for name in SERVICES for item in manifests(name, cluster)), cluster=cluster)
    for cluster in clusters():
        for name in SERVICES:
            wait_ready(SHOP, f"{cluster}-{name}", cluster)


def label(*labels: str) -> None:
    for cluster in clusters():
        kubectl("label", "--overwrite", "namespace", SHOP, *labels, cluster=cluster)


def items(kind: str, *arguments: str, cluster: str = "east") -> Any:
    return json.loads(kubectl("-n", SHOP, "get", kind, *arguments, "-o", "json", cluster=cluster))["items"]


def failover_slices(cluster: str = "east") -> dict[str, int]:
    """The number of gateways behind each Service."""
    slices = items("endpointslices", "-l", "isthmus.dev/failover-endpoints", cluster=cluster)
    return {one["metadata"]["labels"]["kubernetes.io/service-name"]: len(one["endpoints"] or []) for one in slices}


def scale(service: str, replicas: int, cluster: str = "east") -> None:
    """Returns when the old pods have ended, and the new pods are ready."""
    name = f"{cluster}-{service}"
    kubectl("-n", SHOP, "scale", f"deployment/{name}", f"--replicas={replicas}", cluster=cluster)
    wait_for(lambda: pod_field(SHOP, name, "status.containerStatuses[0].ready", cluster).split(), ["true"] * replicas, 120)
    wait_for(lambda: pod_field(SHOP, name, "metadata.name", cluster).count(name), replicas)


@contextmanager
def without_pods(service: str, cluster: str = "east") -> Iterator[None]:
    try:
        scale(service, 0, cluster)
        yield
    finally:
        scale(service, 1, cluster)


def wait_answered(service: str, answer: str, function: str = "route") -> None:
    def answers(caller: Caller) -> set[str]:
        return set(map(str, caller.call_all([(f"calls.{function}", host(service, SHOP))] * 5)))

    wait_for(lambda: list(POOL.map(answers, CLIENTS)), [{answer}] * len(CLIENTS))


@contextmanager
def load(*services: str) -> Iterator[Requests]:
    """Each client calls the first service, which calls the others. The result is complete after the block."""
    requests: Requests = {}
    with ExitStack() as stack:
        arguments = ("routes", host(services[0], SHOP), "/".join(services[1:]))
        running = {str(caller): stack.enter_context(caller.during(*arguments)) for caller in CLIENTS}
        yield requests
    requests |= {caller: result.result() for caller, result in running.items()}


def routes(requests: Requests) -> list[set[str]]:
    return [{route for _, route in of_client} for of_client in requests.values()]
