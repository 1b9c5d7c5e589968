"""The differential test: each behavior has the same result on every path through the mesh as through a plain Service."""

import re
from typing import Any, NamedTuple

import pytest

from lab import (
    CALLERS,
    HERE,
    LOCAL,
    LOCAL_AMBIENT,
    LOCAL_MACHINE,
    LOCAL_PLAIN,
    NAMESPACES,
    PLAIN,
    POOL,
    REMOTE,
    REMOTE_AMBIENT,
    REMOTE_PLAIN,
    Caller,
    address,
    host,
    is_selected,
)
from resources import INGRESS

BEHAVIORS = re.findall(r"^def ([a-z]\w+)", (HERE / "workload/behaviors.py").read_text(), re.MULTILINE)
# Time between the starts of two behaviors. One with bulk data on all paths keeps two cores busy for longer than that.
ROW_SECONDS = 3


class Path(NamedTuple):
    caller: Caller
    via: str
    namespace: str

    def __str__(self) -> str:
        return f"{self.caller} via {self.via} to {self.namespace}"

    def host(self) -> str:
        if self.via == "pod":
            return address(self.namespace, "server")
        return host(INGRESS, self.namespace) if self.via == "ingress" else host("server", self.namespace, self.via)


ROUTES = [
    (LOCAL_PLAIN, "cluster"),
    (LOCAL_PLAIN, "clusterset"),
    (LOCAL_PLAIN, "ingress"),
    (LOCAL, "cluster"),
    (LOCAL, "clusterset"),
    (LOCAL, "pod"),
    (REMOTE_PLAIN, "clusterset"),
    (REMOTE, "clusterset"),
    (LOCAL_AMBIENT, "cluster"),
    (LOCAL_AMBIENT, "clusterset"),
    (LOCAL_AMBIENT, "pod"),
    (REMOTE_AMBIENT, "clusterset"),
    (LOCAL_MACHINE, "cluster"),
    (LOCAL_MACHINE, "clusterset"),
]
PATHS = [Path(caller, via, namespace) for caller, via in ROUTES for namespace in NAMESPACES]
WITHOUT_MESH = Path(LOCAL_PLAIN, "cluster", PLAIN)
PATHS = [path for path in PATHS if path == WITHOUT_MESH or is_selected(path.caller, path.namespace)]

Results = dict[tuple[str, Path], Any]


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest) -> Results:
    """Runs all selected behaviors on all paths side by side."""
    selected = [name for name in BEHAVIORS if any(f"[{name}]" in item.name for item in request.session.items)]
    hosts = {path: path.host() for path in PATHS}

    def call(caller: Caller) -> Results:
        cells = [(name, path) for name in selected for path in PATHS if path.caller == caller]
        calls = [(f"behaviors.{name}", hosts[path]) for name, path in cells]
        seen = caller.call_all(calls, ROW_SECONDS * len(selected) / len(cells))
        return dict(zip(cells, seen, strict=True))

    return {cell: seen for of_caller in POOL.map(call, CALLERS) for cell, seen in of_caller.items()}


@pytest.mark.parametrize("behavior", BEHAVIORS)
def test_same_result_as_without_mesh(behavior: str, results: Results) -> None:
    expected = results[behavior, WITHOUT_MESH]
    assert expected not in ("", None) and not isinstance(expected, dict), f"fails without the mesh: {expected}"
    different = [f"{path}: {results[behavior, path]!r}" for path in PATHS if results[behavior, path] != expected]
    if different:
        pytest.fail("\n".join([f"without the mesh: {expected!r}", *different]), pytrace=False)
