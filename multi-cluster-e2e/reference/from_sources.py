"""The pages that follow from the comments in sources."""

import json
import re
from collections.abc import Iterator
from typing import Any

import yaml

from markdown import ROOT, comment_before, page, table

Row = tuple[str, ...]
# Each binary with the struct of its file, and the sources of the tables in it.
CONFIGURATIONS = [
    (
        "isthmus-server",
        "Config",
        ["federation/server/src/config.rs", "federation/server/src/limits.rs", "federation/server/src/https.rs"],
    ),
    (
        "isthmus-agent",
        "Raw",
        [
            "agent/agent/src/config/*.rs",
            "agent/inject/src/resources.rs",
            "agent/inject/src/gateway/services.rs",
            "agent/policy/src/telemetry/providers.rs",
        ],
    ),
    ("isthmus-gateway", "Config", ["east-west-gateway/gateway/src/config.rs"]),
    ("isthmus-node", "Config", ["east-west-gateway/node/src/config.rs"]),
]


def read(patterns: list[str]) -> list[str]:
    return [line for pattern in patterns for path in sorted(ROOT.glob(pattern)) for line in path.read_text().splitlines()]


def keys_of_struct(lines: list[str], name: str, prefix: str) -> Iterator[Row]:
    start = next((index for index, line in enumerate(lines) if re.search(rf"\bstruct {name} {{$", line)), None)
    for index in range(start + 1, lines.index("}", start)) if start is not None else ():
        field = re.fullmatch(r"    (?:pub |pub\(crate\) )?(\w+): (.*),", lines[index])
        if field is None or "serde(skip)" in lines[index - 1]:
            continue
        key, kind = prefix + field[1], field[2]
        description = re.sub(r"\[`(?:\w+::)*(\w+)`\]", r"\1", comment_before(lines, index, "///"))
        assert description, f"{name}.{field[1]} has no doc comment"
        yield f"`{key}`", description
        entries = "[]" if kind.startswith("Vec") else ".NAME" if kind.startswith("BTreeMap") else ""
        yield from keys_of_struct(lines, re.findall(r"\w+", kind)[-1], f"{key}{entries}.")


def configuration() -> str:
    sections = [
        f"## {binary}\n\n" + table(["key", "meaning"], keys_of_struct(read(sources), struct, ""))
        for binary, struct, sources in CONFIGURATIONS
    ]
    introduction = (
        "The keys of the TOML files. Unknown keys are errors. `--check-config` validates a file, and `--help` has an example."
    )
    return page("Configuration files", introduction + " On Kubernetes, the chart writes these files.", *sections)


def chart_values() -> str:
    text = (ROOT / "deploy/chart/values.yaml").read_text()
    lines = text.splitlines()

    def rows(node: Any, values: Any, schema: Any, prefix: str) -> Iterator[Row]:
        assert set(schema["properties"]) - {"global"} == set(values), f"the schema differs from the values in {prefix!r}"
        for key, value in node.value:
            name, description = prefix + key.value, comment_before(lines, key.start_mark.line, "#")
            part = schema["properties"][key.value]
            is_table = "properties" in part and not value.flow_style
            assert description or is_table, f"{name} has no comment"
            if description:
                yield f"`{name}`", "" if is_table else f"`{json.dumps(values[key.value])}`", description
            if is_table:
                yield from rows(value, values[key.value], part, f"{name}.")

    schema = json.loads((ROOT / "deploy/chart/values.schema.json").read_text())
    values = table(["value", "default", "meaning"], rows(yaml.compose(text), yaml.safe_load(text), schema, ""))
    introduction = "Set them with `--set` and `--values` of `isthmus` or `helm`. `isthmus install` and `join` [choose some](../getting-started/install.md#what-the-commands-do) for the cluster."
    return page("Chart values", introduction, values)


def fields(schema: Any, path: str) -> Iterator[Row]:
    for name, field in schema.get("properties", {}).items():
        kind = field.get("type", "")
        yield f"`{path}{name}`", f"list of {field['items']['type']}" if kind == "array" else kind, field.get("description", "")
        yield from fields(field.get("items", field), f"{path}{name}{'[]' if kind == 'array' else ''}.")


def crds() -> str:
    sections = []
    for path in sorted(ROOT.glob("deploy/crds/*.yaml")):
        spec = yaml.safe_load(path.read_text())["spec"]
        schema = spec["versions"][0]["schema"]["openAPIV3Schema"]
        versions = ", ".join(f"`{version['name']}`" for version in spec["versions"])
        rows = [row for part in ("spec", "status") for row in fields(schema["properties"].get(part, {}), f"{part}.")]
        heading = f"## {spec['names']['kind']}\n\nGroup `{spec['group']}`, versions {versions}. {' '.join(schema['description'].split())}"
        sections.append(f"{heading}\n\n{table(['field', 'type', 'meaning'], rows)}")
    introduction = "The CRDs of the chart, as `kubectl explain` shows them. For the kinds of Istio, they list the common fields; the page of each kind lists all, with the differences from Istio."
    return page("Custom resources", introduction, *sections)
