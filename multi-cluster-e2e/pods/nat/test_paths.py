"""The callers in east reach the exports of west through a relay while the direct link is cut, and behind NAT.

Each class sets up its path once, and also runs alone: `-k ThroughRelay`, `-k BehindNat`.
"""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from policy import test_matrix as matrix
from support import report, resources, sample
from support.callers import REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN
from support.cli import WEST, isthmus
from support.components import GATEWAY, gateway_metrics, gateway_port, wait_rolled_out
from support.lab import AMBIENT, MESHED, PLAIN, POOL, SYSTEM, applied, host, kubectl, restart, run, wait_for, wait_ready
from support.load import load
from support.network import RELAY, behind_nat, firewall, nat, published_gateways, relay
from support.observability import counts
from transparency import test_transparency as transparency
from transparency.test_transparency import Path, Results
from workload import TCP

CALLERS, SERVERS = [REMOTE_PLAIN, REMOTE, REMOTE_AMBIENT], [PLAIN, MESHED, AMBIENT]
PATHS_BY_CALLER = {
    "plain": [Path(REMOTE_PLAIN, "clusterset", namespace) for namespace in SERVERS],
    "sidecar": [Path(REMOTE, "clusterset", namespace) for namespace in SERVERS],
    "ambient": [Path(REMOTE_AMBIENT, "clusterset", namespace) for namespace in SERVERS],
    "ingress": [Path(REMOTE_PLAIN, "ingress", namespace) for namespace in SERVERS],
}
PATHS = [path for paths in PATHS_BY_CALLER.values() for path in paths]
CELLS = [cell for cell in matrix.CELLS if cell.caller in CALLERS and cell.service[1] in SERVERS]
# The rules that would notice if a caller got the identity or the address of a gateway. Adjacent ones allow different cells.
RULES = ["allow remote workload", "allow any principal", "deny remote workload", "allow pod range"]
# Much more than the probes on a path.
DOWNLOAD_BYTES = 500_000

# Returns the metrics of the gateways that must forward the connections to west.
Metrics = Callable[[], str]


def behaviors(config: pytest.Config) -> list[str]:
    return list(transparency.SOURCES) if config.option.all_cases else transparency.QUICK


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    rules = list(matrix.RULES) if metafunc.config.option.all_cases else RULES
    for name, values in (("behavior", behaviors(metafunc.config)), ("rule", rules)):
        if name in metafunc.fixturenames:
            metafunc.parametrize(name, values)


def wait_on_each(paths: list[Path], expected: object, function: str, *arguments: object) -> None:
    """Repeats a function of `workload/calls.py` until it has this result on all paths."""

    def wait(of_caller: list[Path]) -> None:
        names, calls = list(map(str, of_caller)), [(f"calls.{function}", path.host(), *arguments) for path in of_caller]
        wait_for(lambda: dict(zip(names, of_caller[0].caller.call_all(calls), strict=True)), dict.fromkeys(names, expected))

    list(POOL.map(wait, ([path for path in paths if path.caller == caller] for caller in {path.caller for path in paths})))


def wait_reachable(paths: list[Path]) -> None:
    wait_on_each(paths, "server", "responder")


def active_path() -> str:
    """From east to west, according to `isthmus explain`; or else its whole output."""
    explained = run("isthmus", "explain", f"{PLAIN}/server", "--from=east", check=False).stdout
    found = re.search(r"^west +(.+?) +active ", explained, re.MULTILINE)
    return found[1] if found else explained


def forwarded_bytes(metrics: Metrics) -> int:
    return counts(metrics(), "isthmus_gateway_forwarded_bytes_total", peer="west", flow="to_client").total()


def download(paths: list[Path]) -> None:
    wait_on_each(paths, {"200": 1}, "statuses", f"/download/{DOWNLOAD_BYTES}", 1)


@pytest.fixture(scope="module", autouse=True)
def ingress_gateways() -> Iterator[None]:
    """In east, with the imports as backends."""
    gateways = [resources.ingress(namespace, group="multicluster.x-k8s.io", kind="ServiceImport") for namespace in SERVERS]
    with applied(*(item for gateway in gateways for item in gateway), cluster="east"):
        for namespace in SERVERS:
            wait_ready(namespace, resources.INGRESS, "east")
        wait_reachable(PATHS)
        yield


class OnEachPath:
    """A subclass sets up the path in its fixture `metrics`."""

    PATH: str

    @pytest.fixture(scope="class")
    def results(self, metrics: Metrics, pytestconfig: pytest.Config) -> Results:
        return transparency.observe(behaviors(pytestconfig), PATHS)

    @pytest.mark.parametrize("caller", PATHS_BY_CALLER)
    def test_gateways_forward_the_traffic(self, caller: str, metrics: Metrics) -> None:
        paths = PATHS_BY_CALLER[caller]
        wait_reachable(paths)
        before = forwarded_bytes(metrics)
        download(paths)
        total = len(paths) * DOWNLOAD_BYTES
        wait_for(lambda: min(forwarded_bytes(metrics) - before, total), total, seconds=10)

    def test_explain_names_the_path(self) -> None:
        wait_for(active_path, self.PATH, seconds=20)

    def test_same_result_as_without_mesh(self, behavior: str, results: Results) -> None:
        transparency.compare(behavior, PATHS, results)

    def test_policy_decides_as_on_the_direct_path(self, rule: str) -> None:
        text, allows = matrix.RULES[rule]
        with applied(*matrix.policies(text, SERVERS)):
            matrix.wait_enforced(allows, CELLS)

    def test_udp_arrives(self) -> None:
        sample.check_udp(20)


class TestThroughRelay(OnEachPath):
    PATH = f"relay {RELAY}"

    @pytest.fixture(scope="class")
    def cut_link(self) -> Iterator[ExitStack]:
        with ExitStack() as stack:
            yield stack

    @pytest.fixture(scope="class", autouse=True)
    def metrics(self, cut_link: ExitStack, pytestconfig: pytest.Config) -> Iterator[Metrics]:
        with relay(report.directory(pytestconfig)) as address:
            isthmus("upgrade", WEST, f"--set=connectivity.relays={{{RELAY}}}")
            wait_rolled_out()
            # Only between the gateways, because west needs the federation server in east for new exports.
            cut_link.enter_context(firewall("east", f"tcp dport {gateway_port()}"))
            wait_reachable(PATHS_BY_CALLER["plain"])
            yield partial(REMOTE_PLAIN.call, "text", address, 15020, "/metrics")

    def test_traffic_returns_to_the_direct_link(self, cut_link: ExitStack, metrics: Metrics) -> None:
        def relayed_downloads() -> int:
            before = forwarded_bytes(metrics)
            download(PATHS)
            return (forwarded_bytes(metrics) - before) // DOWNLOAD_BYTES

        assert relayed_downloads() > 0
        cut_link.close()
        wait_for(relayed_downloads, 0)

    def test_join_notices_nat(self) -> None:
        with behind_nat("west"):
            # Until then, the catalog says that east has reached the gateways of west.
            wait_for(active_path, self.PATH)
            joined = run("isthmus", "join", WEST, "--timeout=90s", "--output=json")
        print(joined.stderr)
        assert "joins as with --no-inbound" in joined.stderr and json.loads(joined.stdout)["inbound"] is False


class TestBehindNat(OnEachPath):
    PATH = "reverse"

    @pytest.fixture(scope="class", autouse=True)
    def metrics(self) -> Iterator[Metrics]:
        with behind_nat("west"):
            # Unless `join` has noticed the NAT by itself.
            if published_gateways()["west"]:
                isthmus("join", WEST, "--no-inbound", "--timeout=90s")
            wait_rolled_out()
            wait_reachable(PATHS_BY_CALLER["plain"])
            yield partial(gateway_metrics, "east")

    def test_requests_fail_over_to_the_cluster(self) -> None:
        def responders() -> list[object]:
            return list(POOL.map(lambda caller: caller.call("responder", host("both", PLAIN, "clusterset")), CALLERS))

        pods, service, export = resources.server("both", PLAIN)
        in_west = service | {"spec": service["spec"] | {"selector": {"app": "server"}}}
        with applied(in_west, export), applied(pods, service, export, cluster="east"):
            wait_ready(PLAIN, "both", "east")
            wait_for(responders, ["both"] * len(CALLERS))
            kubectl("-n", PLAIN, "scale", "deployment/both", "--replicas=0", cluster="east")
            wait_for(responders, ["server"] * len(CALLERS))

    def test_replaced_gateways_of_the_caller_fail_no_request(self) -> None:
        hosts = {caller: [path.host() for path in PATHS if path.caller == caller] for caller in CALLERS}
        with load(hosts, creates_pods=False) as results:
            restart(SYSTEM, GATEWAY, "east")
            wait_rolled_out("east")
        assert not results.failed("request", "lookup")

    def test_connections_work_after_the_nat_loses_its_state(self) -> None:
        nat("west", "forget")
        started = time.monotonic()
        wait_on_each(PATHS, "ping\n", "first_line", TCP, "ping\n")
        print(f"new connections work after {time.monotonic() - started:.1f} s")
        # Envoys keep connections for HTTP, which the NAT has also forgotten.
        wait_reachable(PATHS)
