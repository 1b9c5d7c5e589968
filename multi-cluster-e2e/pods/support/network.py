"""Firewalls and NAT in the nodes, and a relay beside them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from support.cli import isthmus, report
from support.lab import DEPLOY, container_address, docker, docker_host, nodes, run, wait_for
from support.machine import LABEL

RELAY, RELAY_AGENT, RELAY_GATEWAY = "south", "south-agent", "south-gateway"
GATEWAY_TOML = """
agent = "127.0.0.1:15010"
data_dir = "/data/gateway"
listen = "0.0.0.0:15443"
internal_listen = "0.0.0.0:15444"
http_listen = "0.0.0.0:15020"
egress.enabled = false
"""
AGENT_TOML = """
cluster = "{cluster}"
clusterset = "lab"
data_dir = "/data/agent"
join.servers = {servers}
join.token_file = "/config/token"
source.files = "/config/manifests"
local.listen = "127.0.0.1:15010"
connectivity.relay = true
connectivity.internal_gateways = ["{address}:15444"]

[[gateways]]
address = "{address}:15443"
"""


@contextmanager
def firewall(cluster: str, *rules: str) -> Iterator[None]:
    """Drops the matching packets of pods."""
    drops = " ".join(f"{rule} drop;" for rule in rules)
    chain = f"chain pods {{ type filter hook forward priority 0; {drops} }}"
    for node in nodes(cluster):
        docker("exec", node, "nft", f"table inet fault {{ {chain}; }}")
    try:
        yield
    finally:
        for node in nodes(cluster):
            docker("exec", node, "nft", "delete table inet fault")


def nat(cluster: str, verb: str) -> None:
    run(DEPLOY / "kind/nat.sh", cluster, verb)


@contextmanager
def behind_nat(cluster: str) -> Iterator[None]:
    try:
        nat(cluster, "on")
        yield
    finally:
        nat(cluster, "off")


def start_container(name: str, network: str, component: str, files: dict[str, str]) -> None:
    command = (f"isthmus-{component}", f"--config=/config/{component}.toml")
    # The image has no directory in which its own user can write.
    docker("create", LABEL, "--name", name, f"--network={network}", "--user=0", "isthmus:kind", *command)
    with TemporaryDirectory() as directory:
        Path(directory, "manifests").mkdir()
        for file, text in files.items():
            Path(directory, file).write_text(text)
        docker("cp", directory, f"{name}:/config")
    docker("start", name)


def published_gateways() -> dict[str, list[str]]:
    return {cluster["id"]: cluster["gateways"] for cluster in report("clusters")["clusters"]}


def remove_relay() -> None:
    docker("rm", "--force", RELAY_AGENT, RELAY_GATEWAY)
    if RELAY in published_gateways():
        isthmus("clusters", "remove", RELAY)


@contextmanager
def relay(log_directory: Path) -> Iterator[str]:
    """Adds the cluster RELAY, and yields its address. It can never connect to west, as a relay need not.

    Two containers without Kubernetes start much faster than a kind cluster.
    """
    # An interrupted run can have left it.
    remove_relay()
    try:
        start_container(RELAY_GATEWAY, "kind", "gateway", {"gateway.toml": GATEWAY_TOML})
        address = container_address(RELAY_GATEWAY)
        servers = json.dumps([member["api"] for member in report("members")["members"]])
        config = AGENT_TOML.format(cluster=RELAY, servers=servers, address=address)
        token = isthmus("token", "create", f"--cluster={RELAY}")
        ipv6 = docker("inspect", "--format={{.NetworkSettings.Networks.kind.GlobalIPv6Address}}", RELAY_GATEWAY).strip()
        with firewall("west", f"ip saddr {address} ct state new", f"ip6 saddr {ipv6} ct state new"):
            start_container(RELAY_AGENT, f"container:{RELAY_GATEWAY}", "agent", {"agent.toml": config, "token": token})
            wait_for(lambda: published_gateways().get(RELAY), [f"{address}:15443"], seconds=30)
            yield address
    finally:
        # `isthmus gather` does not know these containers.
        for name in (RELAY_AGENT, RELAY_GATEWAY):
            logs = run("docker", "--host", docker_host(), "logs", name, check=False)
            (log_directory / f"{name}.log").write_text(logs.stdout + logs.stderr)
        remove_relay()
