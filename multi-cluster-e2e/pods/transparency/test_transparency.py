"""The differential test: each behavior has the same result on every path through the mesh as through a plain Service."""

import re
from collections.abc import Collection
from typing import Any, NamedTuple

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_MACHINE, LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.lab import AMBIENT, HERE, MACHINE, MESHED, NAMESPACES, PLAIN, POOL, WAYPOINT, WITH_NODE_PROXY, address, host
from support.resources import INGRESS
from workload import PAUSE_SECONDS

# The source of each behavior. Only the image has the libraries that an import would need.
SOURCES = dict(re.findall(r"^def ([a-z]\w+)(.*?)(?=^def |\Z)", (HERE / "workload/behaviors.py").read_text(), re.M | re.S))
BULK = [name for name in SOURCES if re.search("slow|unread|copy|early_response", name)]
QUICK = [name for name, source in SOURCES.items() if name not in BULK and "_SECONDS" not in source]
# All clusters share the cores of one machine. So the starts of a long behavior are spread over this time, and each client runs only
# a few quick behaviors at once, after the bulk data. A sidecar without CPU time loses connections that close at once.
ROW_SECONDS, QUICK_CONCURRENCY = 4, 2
# With more data per second, handshakes time out, and the kernel reorders packets. Linux can ignore a keepalive probe that
# was overtaken (`TcpExtPAWSOldAck`), and grpc-go closes its connection after one unanswered probe.
BULK_ROW_SECONDS = 8


class Path(NamedTuple):
    caller: Caller
    via: str
    namespace: str

    def __str__(self) -> str:
        return f"{self.caller} via {self.via} to {self.namespace}"

    @property
    def proxies(self) -> str:
        return "ambient" if {self.caller.namespace, self.namespace} & set(WITH_NODE_PROXY) else "sidecars"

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
# With bulk data, each kind of proxy is a client and a server at least once.
BULK_PATHS = [
    WITHOUT_MESH,
    Path(LOCAL_PLAIN, "ingress", MESHED),
    Path(LOCAL, "cluster", MESHED),
    Path(LOCAL, "cluster", MACHINE),
    Path(LOCAL_AMBIENT, "cluster", AMBIENT),
    Path(LOCAL_AMBIENT, "cluster", WAYPOINT),
    Path(LOCAL_MACHINE, "cluster", PLAIN),
    *(Path(caller, "clusterset", caller.namespace) for caller in (REMOTE_PLAIN, REMOTE, REMOTE_AMBIENT)),
]

Results = dict[tuple[str, Path], Any]


def observe(names: Collection[object], selected: list[Path]) -> Results:
    """Runs the behaviors side by side, so that they share their quiet period."""
    hosts = {path: path.host() for path in [WITHOUT_MESH, *selected]}
    long = [name for name in SOURCES if name in names and name not in QUICK]
    long_starts: dict[tuple[str, Path], float] = {}
    row_start = 0
    for name in long:
        paths = [path for path in hosts if name not in BULK or path in BULK_PATHS]
        seconds = BULK_ROW_SECONDS if name in BULK else ROW_SECONDS
        long_starts |= {(name, path): row_start + seconds * index / len(paths) for index, path in enumerate(paths)}
        row_start += seconds
    after_bulk = max((start + PAUSE_SECONDS for (name, _), start in long_starts.items() if name in BULK), default=0)
    quick_starts = {(name, path): after_bulk + ROW_SECONDS for name in QUICK if name in names for path in hosts}

    def call(caller: Caller, starts: dict[tuple[str, Path], float], concurrency: int) -> Results:
        cells = [(name, path) for name, path in starts if path.caller == caller]
        seen = caller.call_at([(starts[name, path], f"behaviors.{name}", hosts[path]) for name, path in cells], concurrency)
        return dict(zip(cells, seen, strict=True))

    groups = [(long_starts, len(long_starts)), (quick_starts, QUICK_CONCURRENCY)]
    runs = [
        POOL.submit(call, caller, starts, concurrency)
        for starts, concurrency in groups
        for caller in {path.caller for _, path in starts}
    ]
    return {cell: seen for run in runs for cell, seen in run.result().items()}


def compare(behavior: str, paths: list[Path], results: Results) -> None:
    expected = results[behavior, WITHOUT_MESH]
    assert expected not in ("", None) and not isinstance(expected, dict), f"fails without the mesh: {expected}"
    by_path = {path: seen for (name, path), seen in results.items() if name == behavior and path in paths}
    different = [f"{path}: {seen!r}" for path, seen in by_path.items() if seen != expected]
    if different:
        pytest.fail("\n".join([f"without the mesh: {expected!r}", *different]), pytrace=False)


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest, sidecar_pods: None) -> Results:
    """Of all selected tests."""
    tests = [item for item in request.session.items if isinstance(item, pytest.Function) and item.module is request.module]
    names, proxies = ({test.callspec.params[parameter] for test in tests} for parameter in ("behavior", "proxies"))
    if "ambient" in proxies:
        request.getfixturevalue("all_pods")
    return observe(names, [path for path in PATHS if path.proxies in proxies])


CASES = [
    pytest.param(name, proxies, marks=[pytest.mark.smoke] if name in QUICK and proxies == "sidecars" else [])
    for name in SOURCES
    for proxies in ("sidecars", "ambient")
]


@pytest.mark.parametrize(("behavior", "proxies"), CASES)
def test_same_result_as_without_mesh(behavior: str, proxies: str, results: Results) -> None:
    compare(behavior, [path for path in PATHS if path.proxies == proxies], results)
