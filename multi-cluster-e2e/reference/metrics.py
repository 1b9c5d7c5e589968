"""The page of the metrics.

It follows from the sources, because `/metrics` leaves out each family without a sample. `unlisted` compares it with running components.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from markdown import ROOT, page, table

LAB = ROOT / ".kind"
PORTS = {"isthmus-server": 7402, "isthmus-agent": 15014, "isthmus-gateway": 15020}
# The prefixes of files that get their registry from another one.
PREFIXES = {
    "agent/agent/src/control/authorizer.rs": ["isthmus_agent_control"],
    "east-west-gateway/data-path/src/standard_metrics.rs": ["isthmus_gateway", "isthmus_node"],
    "east-west-gateway/gateway/src/peers/traffic.rs": ["isthmus_gateway"],
    "federation/raft/src/metrics.rs": ["isthmus_raft"],
    "federation/kit/src/grpc/handshake_metrics.rs": [
        *(f"isthmus_{port}" for port in ("api", "raft", "bundle_endpoint", "dashboard")),
        *(f"isthmus_agent_{port}" for port in ("control", "injection", "replicas")),
    ],
}
SECTIONS = {
    "agent": "Agent",
    "east-west-gateway": "East-west gateway and node proxy",
    "federation/kit": "Several components",
    "federation": "Server",
}
NAME, HELP = r'"(?P<name>(?!istio_)[a-z][a-z_]+)"', r'"(?P<help>(?:[A-Z1]|xDS)[^"{]* [^"{]*)"'
# A name with its help text, as arguments or as variables. `rest` ends at the next string.
REGISTRATIONS = [
    rf"(?:(?P<field>\w+): register\(\s*registry,\s*)?{NAME},\s*{HELP}(?=(?P<rest>[^\"]*))",
    rf"let name = {NAME};\s*let help =\s*{HELP};(?P<field>)(?=(?P<rest>[^\"]*))",
    rf"let (?P<variable>\w+) =\s*{HELP};(?P<field>)(?=[^\"]*{NAME},\s*(?P=variable)\b(?P<rest>[^\"]*))",
]
TYPE = r"(Counter|Gauge|Histogram|Info)"


def type_of(source: str, field: str | None, rest: str) -> str:
    """Of the registered variable or field; collectors name the type in the call."""
    variable = re.match(r",\s*(?:Unit::\w+,\s*)?(?:\w+\.)?([a-z_]+)(?:\.clone\(\))?,?\s*\)", rest)
    name = field or (variable and variable[1])
    declared = re.search(rf"\b{name}: [^\n]*?{TYPE}|let {name}\b[^;]*?{TYPE}", source) if name else None
    found = declared or re.search(TYPE, rest)
    return next(filter(None, found.groups())).lower() if found else "gauge"


def registered(path: Path) -> Iterator[tuple[str, str, str]]:
    source = path.read_text().partition("#[cfg(test)]\nmod tests {")[0]
    for kind, alias in re.findall(rf"::{TYPE} as (\w+);", source):
        source = re.sub(rf"\b{alias}\b", kind, source)
    prefixes = PREFIXES.get(str(path.relative_to(ROOT))) or re.findall(r'with_prefix\("(isthmus\w*)"\)', source)[:1]
    for pattern in REGISTRATIONS if "prometheus_client" in source else ():
        for found in re.finditer(pattern, source):
            kind = type_of(source, found["field"], found["rest"])
            unit = re.search(r"Unit::(\w+)", found["rest"])
            name = found["name"] + (f"_{unit[1].lower()}" if unit else "") + suffix(kind)
            for full in [name] if name.startswith("isthmus_") else [f"{prefix}_{name}" for prefix in prefixes]:
                yield f"`{full}`", kind, re.sub(r"\\\n\s*", "", found["help"])


def suffix(kind: str) -> str:
    return {"counter": "_total", "info": "_info"}.get(kind, "")


def reference() -> str:
    rows: dict[str, list[tuple[str, str, str]]] = {title: [] for title in SECTIONS.values()}
    for path in sorted(ROOT.glob("*/*/src/**/*.rs")):
        title = next((title for directory, title in SECTIONS.items() if path.is_relative_to(ROOT / directory)), None)
        if title and "test" not in str(path.relative_to(ROOT)):
            rows[title] += registered(path)
    sections = [f"## {title}\n\n{table(['metric', 'type', 'meaning'], sorted(found))}" for title, found in rows.items()]
    introduction = "What the components serve at `/metrics`. A metric with labels appears with its first sample."
    return page("Metrics", introduction + " See [Monitoring](../operations/monitoring.md).", *sections)


def unlisted(text: str) -> set[str]:
    """The metrics of the kind lab that are missing in `text`, or have another type there."""
    settings = dict(line.split("=", 1) for line in (LAB / "env").read_text().splitlines())

    def get(*arguments: str) -> str:
        kubectl = [settings["KUBECTL"], f"--kubeconfig={LAB}/config", "--context=kind-east", "--namespace=isthmus-system"]
        return subprocess.run([*kubectl, "get", *arguments], check=True, capture_output=True, text=True).stdout

    served = ""
    for component, port in PORTS.items():
        for pod in json.loads(get("pods", f"--selector=app.kubernetes.io/name={component}", "-o", "json"))["items"]:
            if "deletionTimestamp" not in pod["metadata"]:
                served += get("--raw", f"/api/v1/namespaces/isthmus-system/pods/{pod['metadata']['name']}:{port}/proxy/metrics")
    # The reference of telemetry has Istio's standard metrics.
    families = re.findall(r"^# TYPE (?!istio_)(\S+) (\w+)", served, re.MULTILINE)
    rows = {f"| `{name}{suffix(kind)}` | {kind} |" for name, kind in families}
    assert rows, "the lab serves no metrics"
    return {row for row in rows if row not in text}
