"""The metrics of pods, Prometheus, Jaeger and `isthmus top`."""

import json
import math
import re
from collections import Counter
from typing import Any
from urllib.parse import urlencode

from support.callers import LOCAL_PLAIN, REMOTE_PLAIN, Caller
from support.lab import MESHED, Json, host, kubectl, run

STORE = "store"
SERVER, IMPORTED = host("server"), host("server", domain="clusterset")


def get(service: str, path: str, /, **parameters: str) -> Any:
    url = f"/api/v1/namespaces/observability/services/{service}:http/proxy/{path}?{urlencode(parameters)}"
    return json.loads(kubectl("get", "--raw", url, cluster="east"))["data"]


def query(expression: str, *labels: str) -> dict[tuple[str, ...], float]:
    """The values other than NaN, by these labels."""
    results = [series for series in get("prometheus", "api/v1/query", query=expression)["result"] if series["value"][1] != "NaN"]
    return {tuple(series["metric"].get(label, "") for label in labels): float(series["value"][1]) for series in results}


def sums(series: str, *labels: str) -> dict[tuple[str, ...], float]:
    return query(f"sum by ({','.join(labels)}) ({series})", *labels)


def edges(*flags: str) -> dict[tuple[str, str], Json]:
    """The traffic by client and server, which are written as `name@cluster`."""
    rows = json.loads(run("isthmus", "top", "--edges", "--output=json", *flags).stdout)["rows"]
    return {("{name}@{cluster}".format(**row["client"]), "{name}@{cluster}".format(**row)): row["inbound"] for row in rows}


def clients_of(server: str) -> dict[str, Json]:
    """The traffic of the last hour to a server in west. The clients are written as `namespace/name@cluster`."""
    rows = json.loads(run("isthmus", "top", "--edges", "--output=json", "--range=1h").stdout)["rows"]
    served = [row for row in rows if (row["name"], row["cluster"]) == (server, "west")]
    return {"{namespace}/{name}@{cluster}".format(**row["client"]): row["inbound"] for row in served}


def scrape(cluster: str, selector: str) -> str:
    """The pages of pods, as Prometheus finds them by their annotations."""
    pods = json.loads(kubectl("-n", MESHED, "get", "pods", "-l", selector, "-o", "json", cluster=cluster))["items"]
    prometheus = LOCAL_PLAIN if cluster == "west" else REMOTE_PLAIN
    pages = ""
    for pod in pods:
        port, path = (pod["metadata"]["annotations"][f"prometheus.io/{name}"] for name in ("port", "path"))
        pages += prometheus.call("text", pod["status"]["podIP"], int(port), path)
    return pages


def counts(page: str, metric: str, *names: str, **wanted: str) -> Counter[tuple[str, ...]]:
    """The sums by the values of the labels `names`, of the series that have the `wanted` labels."""
    sums = Counter[tuple[str, ...]]()
    for text, value in re.findall(rf"^{metric}{{(.*)}} (\d+)$", page, re.MULTILINE):
        labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
        if wanted.items() <= labels.items():
            sums[tuple(labels[name] for name in names)] += int(value)
    return sums


def send(caller: Caller, target: str, status: int, count: int) -> None:
    """On up to ten connections, because a request to the other cluster takes 40 ms."""
    connections = math.gcd(count, 10)
    seen = caller.call_all([("calls.statuses", target, f"/status/{status}", count // connections)] * connections)
    assert seen == [{str(status): count // connections}] * connections, seen
