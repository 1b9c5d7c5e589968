"""Stand-in servers, and requests to them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from lab import HERE, PLAIN, Caller, Json, apply, kubectl, wait_ready
from resources import client, container, deployment, resource

EAST = "east"
OUTSIDER = Caller(EAST, PLAIN)
INGRESS = "istio-ingressgateway.istio-system"
EXTERNAL_HOSTS = ["api.vendor.test", "www.googleapis.com"]
RESOURCES = HERE / "istio"


def east(*arguments: str, stdin: str = "") -> str:
    return kubectl(*arguments, cluster=EAST, stdin=stdin)


def stand_in(*ports: int, **fields: Any) -> Json:
    probe = {"tcpSocket": {"port": ports[0]}, "periodSeconds": 1}
    return container(command=["python3", "-m", "workload.stand_in", *map(str, ports)], readinessProbe=probe, **fields)


def start_server(name: str, namespace: str, replicas: int = 1, **service: Any) -> None:
    ports = [{"name": f"http-{port}", "port": port} for port in (9080, 9081)]
    pods = deployment(name, namespace, stand_in(9080, 9081), replicas=replicas)
    apply(pods, resource("Service", name, namespace, selector={"app": name}, ports=ports, **service), cluster=EAST)
    wait_ready(namespace, name, EAST)


def start_client(caller: Caller, labels: dict[str, str]) -> None:
    namespace, *others = client(caller)
    namespace["metadata"]["labels"] = labels
    apply(namespace, *others, cluster=caller.cluster)
    wait_ready(caller.namespace, "client", caller.cluster)


def get(caller: Caller, url: str, *options: str) -> Any:
    """The response of a stand-in, or else the status. It is 0 without a response."""
    output = caller.exec("sh", "-c", 'curl -sk -m 20 -w "\\n%{http_code}" "$@" || true', "-", url, *options)
    body, _, code = output.rpartition("\n")
    return json.loads(body) if code == "200" else int(code)


def status(caller: Caller, url: str, *options: str) -> int:
    response = get(caller, url, *options)
    return response if isinstance(response, int) else 200


@contextmanager
def applied_file(name: str) -> Iterator[None]:
    try:
        east("apply", "-f", str(RESOURCES / name))
        yield
    finally:
        east("delete", "--ignore-not-found", "-f", str(RESOURCES / name))
