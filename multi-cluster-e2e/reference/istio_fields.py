"""The tables of Istio's fields in the reference pages. agent/objects/fields/README.md describes their source."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from markdown import ROOT, table

SOURCES = sorted(ROOT.glob("agent/objects/fields/*.txt"))
GENERATED = re.compile(r"(<!-- `make docs` generates the fields of (\w+)\. -->\n).*?(<!-- End of the fields\. -->)", re.DOTALL)
CONDITIONAL = {"differs": "can differ", "ignored": "can be ignored", "unsupported": "can be unsupported"}


@dataclass(frozen=True)
class Row:
    """Sibling fields and what they do. A heading has no names."""

    parent: str
    names: tuple[str, ...]
    status: str
    condition: str
    text: str

    def paths(self) -> list[str]:
        return [join(self.parent, name) for name in self.names]


def join(*parts: str) -> str:
    return ".".join(part for part in parts if part)


@cache
def sections() -> dict[str, list[Row]]:
    found: dict[str, list[Row]] = {}
    rows: list[Row] = []
    for line in (line for path in SOURCES for line in path.read_text().splitlines() if line):
        if line.startswith("["):
            rows = found.setdefault(line.strip("[]"), [])
        elif line.startswith("## "):
            rows.append(Row("", (), "", "", line.removeprefix("## ")))
        elif not line.startswith("#"):
            fields, status, text = [*line.split(" | ", 2), ""][:3]
            first, *siblings = fields.split(", ")
            parent, _, name = first.rpartition(".")
            status, _, condition = status.partition(" if ")
            rows.append(Row(parent, (name, *siblings), status, condition, text))
    return found


def expand(section: str, prefix: str = "", listed: dict[str, str] | None = None) -> Iterator[Row]:
    """The rows of a section and of its messages. With `listed`, later uses of a message only refer to the first."""
    for row in (replace(row, parent=join(prefix, row.parent)) for row in sections()[section]):
        message = row.status.removeprefix("see ")
        if message == row.status:
            yield row
        elif listed is None:
            for path in row.paths():
                yield from expand(message, path)
        else:
            if message not in listed:
                listed[message] = row.paths()[0]
                yield from expand(message, listed[message], listed)
                row = replace(row, names=row.names[1:])
            if row.names:
                yield replace(row, status="", text=f"As `{listed[message]}`.")


def cells(row: Row) -> tuple[str, str, str]:
    if not row.names:
        return f"**{row.text}**", "", ""
    fields = ", ".join(f"`{name}`" for name in (row.paths()[0], *row.names[1:]))
    return fields, row.status if row.condition in ("", ".") else CONDITIONAL[row.status], row.text


def pages() -> dict[str, str]:
    def generate(markers: re.Match[str]) -> str:
        rows = dict.fromkeys(map(cells, expand(markers[2], listed={})))
        return f"{markers[1]}\n{table(['field of `spec`', 'compared to Istio', 'notes'], rows)}\n\n{markers[3]}"

    return {path.stem: GENERATED.sub(generate, (ROOT / f"docs/reference/{path.stem}.md").read_text()) for path in SOURCES}


def specs(path: Path) -> dict[str, Any]:
    """The schema of `spec` for each of Istio's kinds in a file of CRDs."""
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    crds = [crd["spec"] for crd in yaml.load_all(path.read_text(), loader) if crd]
    return {crd["names"]["kind"]: crd["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] for crd in crds}


def children(schema: Any) -> dict[str, Any]:
    schema = schema.get("items", schema)
    values = schema.get("additionalProperties", {})
    return {"*": values} if "properties" in values else dict(schema.get("properties", {}))


def leaves(schema: Any, path: str = "") -> list[str]:
    return [leaf for name, child in children(schema).items() for leaf in leaves(child, join(path, name))] or [path]


def pruned(ours: Any, istios: Any, path: str = "") -> Iterator[str]:
    """The fields of Istio that the API server would drop or reject with our CRD."""
    if ours.get("type") != istios.get("type", ours.get("type")):
        yield path
    for name, child in children(istios).items():
        if name in children(ours):
            yield from pruned(children(ours)[name], child, join(path, name))
        elif not ours.get("items", ours).get("x-kubernetes-preserve-unknown-fields"):
            yield join(path, name)


def is_within(path: str, parent: str) -> bool:
    return not parent or f"{path}.".startswith(f"{parent}.")


def errors() -> Iterator[str]:
    """Compares the table and our CRDs with the CRDs of Istio."""
    script = subprocess.run([ROOT / "deploy/setup/istio-crds.sh"], check=True, stdout=subprocess.PIPE, text=True)
    istios = specs(Path(script.stdout.strip()))
    for kind, schema in istios.items():
        rows = [(path, row.status) for row in expand(kind) for path in row.paths()] if kind in sections() else []
        decoded = {path for path, status in rows if status in ("same", "differs")}
        removed = {path for path, _ in rows if not any(is_within(other, path) for other in decoded)}
        fields = leaves(schema)
        for field in fields:
            if field not in decoded and not any(is_within(field, path) for path in removed):
                yield f"{kind} {field} has no row in agent/objects/fields"
        for path in sorted(decoded | removed):
            if not any(is_within(field, path) for field in fields):
                yield f"{kind} {path} has a row in agent/objects/fields, but Istio has no such field"
    for crd in sorted(ROOT.glob("deploy/crds/*.istio.io_*.yaml")):
        for kind, ours in specs(crd).items():
            yield from (f"{crd.name} does not keep {field}" for field in pruned(ours, istios[kind]))
