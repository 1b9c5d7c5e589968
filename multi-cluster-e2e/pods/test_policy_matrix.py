"""Kind of rule x caller x name x listener. In each cell, the proxies and `isthmus authz check` must decide as the row says."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Any, NamedTuple

import pytest
import yaml

import lab
from lab import (
    AMBIENT,
    BINARIES,
    CALLERS,
    LOCAL,
    LOCAL_PLAIN,
    MACHINE,
    MESHED,
    NAMESPACES,
    PLAIN,
    POOL,
    REMOTE,
    REMOTE_PLAIN,
    WAYPOINT,
    Caller,
    applied,
    host,
    is_selected,
    run,
    wait_for,
)
from resources import INGRESS, TARGET, TERMINATED_TLS, resource
from workload import GREETING, HTTP, HTTPS, TCP, UNDECLARED

address = cache(lab.address)
ADMIN_PATHS = ["/admin", "/%61dmin", "//admin"]


class Cell(NamedTuple):
    caller: Caller
    # What enforces the policy: a proxy of the server, the east-west gateway for a pod without one, or an ingress gateway.
    proxy: str
    name: str
    port: int
    # None if the client sends no HTTP.
    path: str | None

    def __repr__(self) -> str:
        return " ".join(map(str, self))

    @property
    def is_http(self) -> bool:
        """Whether the proxy reads requests."""
        return self.path is not None and self.proxy not in ("gateway", "node", "machine")

    @property
    def has_local_identity(self) -> bool:
        return self.caller.cluster == "west" and self.caller != LOCAL_PLAIN

    @property
    def hides_address(self) -> bool:
        return self.name == "clusterset" and not self.has_local_identity

    @property
    def source(self) -> str:
        """A machine has no route to pods, so their nodes translate their addresses."""
        is_translated = self.proxy == "machine" and self.caller.namespace != MACHINE
        return "192.0.2.1" if is_translated else address(self.caller.namespace, "client", self.caller.cluster)

    @property
    def service(self) -> tuple[str, str]:
        return {
            "sidecar": ("server", MESHED),
            "node": ("server", AMBIENT),
            "waypoint": ("server", WAYPOINT),
            "machine": ("server", MACHINE),
            "gateway": ("server", PLAIN),
            "ingress": (INGRESS, PLAIN),
        }[self.proxy]


REQUESTS = [(HTTP, path) for path in ["/", "/a%2Fb", *ADMIN_PATHS]]
STREAMS = [(TCP, None), (GREETING, None)]
LISTENERS = [*REQUESTS, *STREAMS, (UNDECLARED, "/"), (UNDECLARED, "/admin")]
CELLS = [
    *(
        Cell(caller, proxy, name, *listener)
        for proxy in ("sidecar", "node", "waypoint", "machine")
        for caller in CALLERS
        for name in (("clusterset", "cluster", "pod") if caller.cluster == "west" else ("clusterset",))
        if (caller.namespace, name) != (MACHINE, "pod")
        for listener in LISTENERS
    ),
    *(
        Cell(caller, "gateway", "clusterset", *listener)
        for caller in CALLERS
        if caller.cluster == "east"
        for listener in [(HTTP, "/"), *STREAMS]
    ),
    *(
        Cell(LOCAL_PLAIN, "ingress", "cluster", *listener)
        for listener in [*REQUESTS, *STREAMS, (HTTPS, None), (TERMINATED_TLS, None)]
    ),
]
CELLS = [cell for cell in CELLS if is_selected(cell.caller, cell.service[1])]


def source(action: str, condition: str) -> str:
    return f"{{action: {action}, rules: [from: [source: {{{condition}}}]]}}"


def operation(action: str, condition: str) -> str:
    return f"{{action: {action}, rules: [to: [operation: {{{condition}}}]]}}"


# The `spec` of a policy, and the cells that it allows. ADDRESS is that of the local caller without a sidecar.
RULES: dict[str, tuple[str, Callable[[Cell], bool]]] = {
    "audit": ("{action: AUDIT, rules: [{}]}", lambda _: True),
    "allow nothing": ("{}", lambda _: False),
    "strict": ("mtls: {mode: STRICT}", lambda cell: cell.caller != LOCAL_PLAIN or cell.proxy == "ingress"),
    "allow any principal": (source("ALLOW", "principals: ['*']"), lambda cell: cell.has_local_identity),
    "allow remote workload": (
        source("ALLOW", f"principals: [east.lab/ns/{MESHED}/sa/default, east.lab/ns/{AMBIENT}/sa/default]"),
        lambda cell: cell.caller.cluster == "east" and cell.caller != REMOTE_PLAIN,
    ),
    "allow namespace": (source("ALLOW", f"namespaces: [{MESHED}, {PLAIN}]"), lambda cell: cell.caller == LOCAL),
    "allow namespace suffix": (source("ALLOW", f"namespaces: ['*{MESHED[1:]}']"), lambda cell: cell.caller == LOCAL),
    "allow remote cluster": (source("ALLOW", "principals: [east.lab/*]"), lambda cell: cell.caller.cluster == "east"),
    "deny namespace": (source("DENY", f"namespaces: [{PLAIN}]"), lambda cell: cell.caller != REMOTE_PLAIN),
    "deny without principal": (source("DENY", "notPrincipals: ['*']"), lambda cell: cell.has_local_identity),
    "deny remote workload": (
        source("DENY", f"principals: [east.lab/ns/{MESHED}/sa/default]"),
        lambda cell: cell.caller not in (REMOTE, REMOTE_PLAIN),
    ),
    "deny address": (
        source("DENY", "ipBlocks: [ADDRESS]"),
        lambda cell: not cell.hides_address and cell.source != address(PLAIN, "client"),
    ),
    "allow pod range": (
        source("ALLOW", "ipBlocks: [10.240.0.0/12]"),
        lambda cell: not cell.hides_address and cell.source.startswith("10."),
    ),
    "deny port": (operation("DENY", f"ports: ['{GREETING}', '{HTTP}']"), lambda cell: cell.port not in (GREETING, HTTP)),
    "deny path": (operation("DENY", "paths: [/admin*]"), lambda cell: cell.is_http and cell.path not in ADMIN_PATHS),
    "allow method": (operation("ALLOW", "methods: [GET]"), lambda cell: cell.is_http),
    "unknown authorizer": ("{action: CUSTOM, provider: {name: missing}, rules: [{}]}", lambda _: False),
    "unsupported deny": (operation("DENY", f"ports: ['{TCP}'], paths: [/a/**]"), lambda cell: cell.port != TCP),
    "unsupported allow": (operation("ALLOW", "notPaths: [/a/**]"), lambda _: False),
}


def observe(caller: Caller) -> dict[Cell, Any]:
    def call(cell: Cell) -> tuple[object, ...]:
        target = address(cell.service[1], "server") if cell.name == "pod" else host(*cell.service, cell.name)
        if cell.path or cell.port == HTTPS:
            data, expected = f"GET {cell.path or '/'} HTTP/1.1\r\nHost: a\r\n\r\n", "HTTP/1.1 200"
        else:
            # A denied client must not receive the greeting, although it sends nothing.
            data, expected = ("ping\n", "ping") if cell.port == TCP else ("", "hello")
        return "calls.is_answered", target, cell.port, data, expected, cell.port in (HTTPS, TERMINATED_TLS)

    cells = [cell for cell in CELLS if cell.caller == caller]
    return dict(zip(cells, caller.call_all([call(cell) for cell in cells]), strict=True))


def question(cell: Cell) -> tuple[str, ...]:
    caller = cell.caller
    anonymous = f"{caller.cluster}/none" if cell.name == "clusterset" else "none"
    client = ("--from", f"{caller}/default" if caller.namespace != PLAIN else anonymous)
    traffic = ("--path", cell.path) if cell.path else ("--tcp",)
    return *client, "--address", cell.source, "--to", ".".join(cell.service), *traffic


def ask(arguments: tuple[str, ...]) -> dict[int, list[str]]:
    result = run(BINARIES / "isthmus", "authz", "check", "--context", "kind-west", "-o", "json", *arguments, check=False)
    assert result.stdout, result.stderr
    return {port["port"]: [decision["verdict"] for decision in port["decisions"]] for port in json.loads(result.stdout)["ports"]}


@pytest.mark.parametrize("rule", RULES)
def test_policy_decides_alike_everywhere(rule: str) -> None:
    text, allows = RULES[rule]
    spec = yaml.safe_load(text.replace("ADDRESS", address(PLAIN, "client")))
    kind = "PeerAuthentication" if "mtls" in spec else "AuthorizationPolicy"

    def wrong() -> dict[Cell, Any]:
        return {cell: seen for cells in POOL.map(observe, CALLERS) for cell, seen in cells.items() if seen != allows(cell)}

    with applied(*(resource(kind, "matrix", name, selector={"matchLabels": TARGET}, **spec) for name in NAMESPACES)):
        wait_for(wrong, {}, seconds=15)
        questions = list({question(cell) for cell in CELLS})
        answers = dict(zip(questions, ThreadPoolExecutor(2).map(ask, questions), strict=True))
    verdicts = {cell: answers[question(cell)][cell.port] for cell in CELLS}
    assert not {cell: seen for cell, seen in verdicts.items() if seen != ["allowed" if allows(cell) else "refused"]}
