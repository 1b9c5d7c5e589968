"""A service that both clusters export. The names of its pods begin with their cluster."""

from support.callers import Caller
from support.lab import PLAIN, POOL, Json, kubectl, wait_for
from support.resources import CPU_SHARE, container, deployment, resource
from workload import HTTP, TCP

# How long a pod is not ready after its start, and how long it serves while it terminates.
START_SECONDS = 4
STOP_SECONDS = 8


def exporter(service: str, cluster: str, kind: str = "Deployment", replicas: int = 1) -> list[Json]:
    """The workload, the Service and the ServiceExport."""
    probe = {"httpGet": {"port": HTTP, "path": "/ready"}, "periodSeconds": 1, "timeoutSeconds": 10}
    app = container(
        readinessProbe=probe | {"initialDelaySeconds": START_SECONDS},
        lifecycle={"preStop": {"sleep": {"seconds": STOP_SECONDS}}},
        resources=CPU_SHARE,
    )
    workload = deployment(f"{cluster}-{service}", PLAIN, app, replicas=replicas, grace_seconds=STOP_SECONDS + 5) | {"kind": kind}
    selector = workload["spec"]["selector"]["matchLabels"]
    ports = [{"name": "http", "port": HTTP}, {"name": "tcp", "port": TCP}]

    return [
        workload,
        resource("Service", service, PLAIN, selector=selector, ports=ports),
        resource("ServiceExport", service, PLAIN),
    ]


def reached(callers: list[Caller], name: str) -> list[set[str]]:
    """The clusters that serve each caller, and its errors."""
    return list(POOL.map(lambda caller: set(caller.call_all([("calls.destination", name)] * 20)), callers))


def wait_served(callers: list[Caller], name: str, *clusters: str, seconds: int = 60) -> None:
    wait_for(lambda: reached(callers, name), [set(clusters)] * len(callers), seconds)


def annotate_manual(service: str, cluster: str) -> None:
    kubectl("-n", PLAIN, "annotate", "serviceexport", service, "isthmus.dev/failover=Manual", cluster=cluster)
