"""Prometheus, Jaeger and `isthmus top` in a lab that started with `--telemetry`."""

import json
from typing import Any
from urllib.parse import urlencode

from lab import STATE, Json, kubectl, run

STORE = "store"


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
    rows = json.loads(run(STATE / "isthmus", "top", "--edges", "--output=json", *flags).stdout)["rows"]
    return {("{name}@{cluster}".format(**row["client"]), "{name}@{cluster}".format(**row)): row["inbound"] for row in rows}
