"""West is behind NAT, and reaches east only through Squid. It exports and calls services through the proxy."""

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from unittest.mock import patch

import pytest

from nat.conftest import remove_server
from nat.test_paths import DOWNLOAD_BYTES, active_path, download, wait_on_each
from support import cli, report, resources, sample, squid
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN
from support.cli import WEST, isthmus
from support.components import SERVER, helm, pods_of, wait_rolled_out
from support.lab import AMBIENT, CONTROL_PLANE, MESHED, PLAIN, SYSTEM, applied, docker, host, kubectl, nodes, wait_for, wait_ready
from support.network import behind_nat, firewall, published_gateways
from support.resources import resource
from support.squid import Squid
from transparency import test_transparency as transparency
from transparency.test_transparency import Path, Results

# With the name of the servers in west, the callers in west would stay in their cluster.
EAST_SERVER = "east-server"
NAMESPACES = [PLAIN, MESHED, AMBIENT]
# Squid closes both directions of a tunnel at the first FIN, so the end of a connection is most at risk.
CLOSING = re.compile("close|shutdown|reset|early_response|tcp_slow|server_sent")


class PathToEast(Path):
    def host(self) -> str:
        return host(EAST_SERVER, self.namespace, self.via)


TO_WEST = [Path(caller, "clusterset", name) for caller in (REMOTE_PLAIN, REMOTE, REMOTE_AMBIENT) for name in NAMESPACES]
TO_EAST: list[Path] = [
    PathToEast(caller, "clusterset", name) for caller in (LOCAL_PLAIN, LOCAL, LOCAL_AMBIENT) for name in NAMESPACES
]
DIRECTIONS = {"to west": TO_WEST, "to east": TO_EAST}


def behaviors(config: pytest.Config) -> list[str]:
    sources = transparency.SOURCES
    return [
        name for name in sources if config.option.all_cases or name in transparency.QUICK or CLOSING.search(name + sources[name])
    ]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "behavior" in metafunc.fixturenames:
        metafunc.parametrize("behavior", behaviors(metafunc.config))


def kind_network(node: str, *fields: str) -> list[str]:
    network = json.loads(docker("inspect", "--format={{json .NetworkSettings.Networks.kind}}", node))
    return [network[field] for field in fields if network[field]]


def wait_reachable() -> None:
    wait_on_each(TO_WEST, "server", "responder")
    wait_on_each(TO_EAST, EAST_SERVER, "responder")


def restore_west(revision: int) -> None:
    helm("rollback", "isthmus", str(revision))
    isthmus("join", WEST, "--with-server", f"--server-address={CONTROL_PLANE}")
    wait_rolled_out()


@pytest.fixture(scope="module", autouse=True)
def proxy(few_pods: None, sample_pods: None, pytestconfig: pytest.Config) -> Iterator[Squid]:
    east = {node: kind_network(node, "IPAddress", "GlobalIPv6Address") for node in nodes("east")}
    [this_machine] = kind_network(CONTROL_PLANE, "Gateway")
    servers = [item for namespace in NAMESPACES for item in resources.server(EAST_SERVER, namespace, args=["all"])]
    to_east = [f"{'ip6' if ':' in address else 'ip'} daddr {address}" for addresses in east.values() for address in addresses]
    with ExitStack() as stack:
        running = stack.enter_context(squid.running(this_machine, east, report.directory(pytestconfig)))
        stack.enter_context(applied(*servers, cluster="east"))
        # The guide reads the URL from a file, which usually ends with a newline.
        stack.enter_context(applied(resource("Secret", "proxy", SYSTEM) | {"stringData": {"url": f"{running.url}\n"}}))
        stack.callback(restore_west, json.loads(helm("history", "isthmus", "--max=1", "--output=json"))[-1]["revision"])
        # An interrupted run can have removed it.
        if pods_of(SERVER):
            remove_server()
        stack.enter_context(behind_nat("west"))
        stack.enter_context(firewall("west", *to_east))
        print(isthmus("join", WEST, "--no-inbound", "--set=httpProxy.existingSecret=proxy", "--timeout=120s"))
        wait_rolled_out()
        for namespace in NAMESPACES:
            wait_ready(namespace, EAST_SERVER, "east")
        wait_reachable()
        yield running


@pytest.fixture(scope="module")
def results(proxy: Squid, pytestconfig: pytest.Config) -> Results:
    """Both directions share their quiet period. With bulk data, each kind of proxy is a client and a server in each direction."""
    paths = TO_WEST + TO_EAST
    bulk_paths = [transparency.WITHOUT_MESH, *(path for path in paths if path.caller.namespace == path.namespace)]
    with patch.object(transparency, "BULK_PATHS", bulk_paths):
        return transparency.observe(behaviors(pytestconfig), paths)


def test_pods_cannot_bypass_the_proxy() -> None:
    connect = 'curl --silent --connect-timeout 2 "http://$0"; echo $?'
    # curl's exit code for a timeout.
    assert {LOCAL_PLAIN.exec("sh", "-c", connect, gateway).strip() for gateway in published_gateways()["east"]} == {"28"}
    wait_for(active_path, "reverse", seconds=20)


@pytest.mark.parametrize("direction", DIRECTIONS)
def test_same_result_as_without_mesh(behavior: str, direction: str, results: Results) -> None:
    assert any((behavior, path) in results for path in DIRECTIONS[direction])
    transparency.compare(behavior, DIRECTIONS[direction], results)


def test_udp_arrives_in_west() -> None:
    sample.check_udp(20)


def test_udp_arrives_in_east() -> None:
    """Only the DNS server of east knows the Service."""
    expected = kubectl("-n", PLAIN, "get", f"service/{EAST_SERVER}", "-o", "jsonpath={.spec.clusterIP}", cluster="east")

    def query(transport: str, count: int) -> list[str]:
        names = " ".join([host(EAST_SERVER, PLAIN)] * count)
        dig = f"dig -4 @{host('kube-dns', 'kube-system', 'clusterset')}. +short +tries=1 +timeout=2 {transport} {names} || true"
        return kubectl("-n", sample.DEMO, "exec", "deployment/caller", "--", "sh", "-c", dig).split()

    with applied(resource("ServiceExport", "kube-dns", "kube-system"), cluster="east"):
        wait_for(lambda: query("+tcp", 1), [expected])
        assert query("+notcp", 20) == [expected] * 20


def test_proxy_logs_the_tunnels_and_west_reconnects_after_its_restart(proxy: Squid) -> None:
    download(TO_WEST + TO_EAST)
    proxy.stop()
    tunnels = proxy.tunnels()
    proxy.start()
    wait_reachable()
    [server] = cli.report("members")["members"]
    assert server["api"].rpartition(":")[2] in {tunnel.port for tunnel in tunnels}
    gateway_ports = {gateway.rpartition(":")[2] for gateway in published_gateways()["east"]}
    to_gateways = [tunnel for tunnel in tunnels if tunnel.port in gateway_ports]
    assert sum(tunnel.sent for tunnel in to_gateways) >= len(TO_WEST) * DOWNLOAD_BYTES
    assert sum(tunnel.received for tunnel in to_gateways) >= len(TO_EAST) * DOWNLOAD_BYTES
