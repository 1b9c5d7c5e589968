"""Kind of rule x caller x name x listener. In each cell, the proxies and `isthmus authz check` must decide as the row says."""

import json
import random
import uuid
from collections.abc import Callable
from functools import cache, partial
from typing import Any, NamedTuple
from urllib.parse import urlencode

import pytest
import yaml

from support import lab
from support.callers import CALLERS, LOCAL, LOCAL_PLAIN, REMOTE, REMOTE_PLAIN, Caller
from support.cli import WEST
from support.components import agent_pages, leader
from support.lab import (
    AMBIENT,
    MACHINE,
    MESHED,
    NAMESPACES,
    PLAIN,
    POOL,
    WAYPOINT,
    WITHOUT_NODE_PROXY,
    Json,
    applied,
    host,
    kubectl,
    run,
    wait_for,
)
from support.resources import INGRESS, TARGET, TERMINATED_TLS, resource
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
        """A machine has no route to pods, so their nodes translate their addresses. An east-west gateway sees them before that."""
        is_translated = self.proxy == "machine" and self.caller.namespace != MACHINE and not self.hides_address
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


def source(action: str, condition: str) -> str:
    return f"{{action: {action}, rules: [from: [source: {{{condition}}}]]}}"


def operation(action: str, condition: str) -> str:
    return f"{{action: {action}, rules: [to: [operation: {{{condition}}}]]}}"


# The `spec` of a policy, and the cells that it allows. ADDRESS is that of the local caller without a sidecar. Adjacent rows allow
# different cells, so that no row passes with the previous policy.
RULES: dict[str, tuple[str, Callable[[Cell], bool]]] = {
    "allow nothing": ("{}", lambda _: False),
    "strict": ("mtls: {mode: STRICT}", lambda cell: cell.caller != LOCAL_PLAIN or cell.proxy == "ingress"),
    "allow any principal": (source("ALLOW", "principals: ['*']"), lambda cell: cell.has_local_identity),
    "allow remote workload": (
        source("ALLOW", f"principals: [east.lab/ns/{MESHED}/sa/default, east.lab/ns/{AMBIENT}/sa/default]"),
        lambda cell: cell.caller.cluster == "east" and cell.caller != REMOTE_PLAIN,
    ),
    "allow namespace": (source("ALLOW", f"namespaces: [{MESHED}, {PLAIN}]"), lambda cell: cell.caller == LOCAL),
    "allow remote cluster": (source("ALLOW", "principals: [east.lab/*]"), lambda cell: cell.caller.cluster == "east"),
    "allow namespace suffix": (source("ALLOW", f"namespaces: ['*{MESHED[1:]}']"), lambda cell: cell.caller == LOCAL),
    "deny namespace": (
        source("DENY", f"namespaces: [{PLAIN}]"),
        lambda cell: cell.caller != REMOTE_PLAIN and cell.source != address(PLAIN, "client"),
    ),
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
CLI_CELLS = 3
# With all its handshakes at once, a sidecar on a busy node sends a ClientHello so late that the server takes it for plaintext.
CONCURRENT_CALLS = 8


def observe(caller: Caller, selected: list[Cell]) -> dict[Cell, Any]:
    def call(cell: Cell) -> tuple[object, ...]:
        target = address(cell.service[1], "server") if cell.name == "pod" else host(*cell.service, cell.name)
        if cell.path or cell.port == HTTPS:
            data, expected = f"GET {cell.path or '/'} HTTP/1.1\r\nHost: a\r\n\r\n", "HTTP/1.1 200"
        else:
            # A denied client must not receive the greeting, although it sends nothing.
            data, expected = ("ping\n", "ping") if cell.port == TCP else ("", "hello")
        return "calls.is_answered", target, cell.port, data, expected, cell.port in (HTTPS, TERMINATED_TLS)

    cells = [cell for cell in selected if cell.caller == caller]
    return dict(zip(cells, caller.call_at([(0, *call(cell)) for cell in cells], CONCURRENT_CALLS), strict=True))


def question(cell: Cell) -> dict[str, str]:
    caller = cell.caller
    anonymous = f"{caller.cluster}/none" if cell.name == "clusterset" else "none"
    client = f"{caller}/default" if caller.namespace != PLAIN else anonymous
    return {"client": client, "address": cell.source} | ({"path": cell.path} if cell.path else {"tcp": ""})


def ask_cli(cell: Cell) -> str:
    client = ("--from", question(cell)["client"], "--address", cell.source, *(("--path", cell.path) if cell.path else ("--tcp",)))
    return run("isthmus", "authz", "check", WEST, "-o", "json", *client, "--to", ".".join(cell.service), check=False).stdout


def ask_agent(cells: list[Cell]) -> list[tuple[Cell, str]]:
    """The pages that the CLI prints. Starting it for each cell would take most of the time."""
    paths = {cell: f"/access/{cell.service[1]}/{cell.service[0]}?{urlencode(question(cell))}" for cell in cells}
    distinct = list(set(paths.values()))
    pages = agent_pages(leader(), distinct)
    return [(cell, pages[distinct.index(path)]) for cell, path in paths.items()]


def check_verdicts(text: str, allows: Callable[[Cell], bool], cells: list[Cell] = CELLS) -> None:
    """The rule is the seed for the cells that the CLI is asked about."""
    sample = random.Random(text).sample(cells, CLI_CELLS)
    for cell, answer in [*ask_agent(cells), *zip(sample, POOL.map(ask_cli, sample), strict=True)]:
        [port] = (port for port in json.loads(answer)["ports"] if port["port"] == cell.port)
        assert [decision["verdict"] for decision in port["decisions"]] == ["allowed" if allows(cell) else "refused"], cell


def policies(text: str, namespaces: list[str] = NAMESPACES) -> list[Json]:
    spec = yaml.safe_load(text.replace("ADDRESS", address(PLAIN, "client")))
    kind = "PeerAuthentication" if "mtls" in spec else "AuthorizationPolicy"
    return [resource(kind, "matrix", name, selector={"matchLabels": TARGET}, **spec) for name in namespaces]


def wait_enforced(allows: Callable[[Cell], bool], cells: list[Cell] = CELLS) -> None:
    def wrong() -> dict[Cell, Any]:
        results = POOL.map(partial(observe, selected=cells), {cell.caller for cell in cells})
        return {cell: seen for of_caller in results for cell, seen in of_caller.items() if seen != allows(cell)}

    wait_for(wrong, {}, seconds=15)


@pytest.mark.smoke
@pytest.mark.usefixtures("sidecar_pods")
@pytest.mark.parametrize("rule", ["strict", "allow remote workload", "deny path"])
def test_policy_decides_alike_at_sidecars_and_gateways(rule: str) -> None:
    text, allows = RULES[rule]
    cells = [cell for cell in CELLS if {cell.caller.namespace, cell.service[1]} <= set(WITHOUT_NODE_PROXY)]
    with applied(*policies(text, WITHOUT_NODE_PROXY)):
        wait_enforced(allows, cells)
        check_verdicts(text, allows, cells)


@pytest.mark.usefixtures("all_pods")
@pytest.mark.parametrize("rule", RULES)
def test_policy_decides_alike_everywhere(rule: str) -> None:
    text, allows = RULES[rule]
    with applied(*policies(text)):
        wait_enforced(allows)
        check_verdicts(text, allows)


@pytest.mark.usefixtures("all_pods")
def test_audit_policy_logs_requests_and_denies_nothing() -> None:
    gateway = "gateway.networking.k8s.io/gateway-name"
    envoys = [("server", MESHED, "app=server"), ("server", WAYPOINT, f"{gateway}=waypoint"), (INGRESS, PLAIN, f"{gateway}=edge")]

    def is_audited(service: str, namespace: str, selector: str, path: str) -> bool:
        LOCAL_PLAIN.call("status", host(service, namespace), path)
        log = kubectl("-n", namespace, "logs", "--all-containers", "--tail=-1", "-l", selector)
        return any(path in line and '"log":"audit"' in line for line in log.splitlines())

    text, path = "{action: AUDIT, rules: [{}]}", f"/{uuid.uuid4().hex}"
    with applied(*policies(text)):
        wait_for(lambda: [is_audited(*envoy, path) for envoy in envoys], [True] * len(envoys))
        wait_enforced(lambda _: True)
        check_verdicts(text, lambda _: True)
