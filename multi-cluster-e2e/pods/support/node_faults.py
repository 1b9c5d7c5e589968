"""Faults of one node of west. Each lasts until the end of its block."""

from collections.abc import Iterator
from contextlib import contextmanager

from support.lab import container_address, docker, kubectl, nodes


def pod_range(node: str) -> str:
    """The lab routes these ranges. They are not the ones in the Node objects."""
    cluster_range = kubectl("get", "node", node, "-o=jsonpath={.spec.podCIDR}").rsplit(".", 2)[0]
    return f"{cluster_range}.{nodes().index(node)}.0/24"


@contextmanager
def dropping(node: str, peers: list[str]) -> Iterator[None]:
    addresses = f"{{ {', '.join(peers)} }}"
    rules = f"""table inet fault {{
        chain incoming {{ type filter hook prerouting priority -500; ip saddr {addresses} drop; }}
        chain outgoing {{ type filter hook postrouting priority 500; ip daddr {addresses} drop; }}
    }}\n"""
    docker("exec", "-i", node, "nft", "-f", "-", stdin=rules)
    try:
        yield
    finally:
        docker("exec", node, "nft", "delete table inet fault")


@contextmanager
def frozen(node: str) -> Iterator[None]:
    """Its kernel still forwards packets and accepts connections."""
    docker("pause", node)
    try:
        yield
    finally:
        docker("unpause", node)


@contextmanager
def dead(node: str) -> Iterator[None]:
    with dropping(node, ["0.0.0.0/0"]), frozen(node):
        yield


@contextmanager
def without_pod_network(node: str) -> Iterator[None]:
    """As with a broken tunnel, its pods reach no pod of another node. Its kubelet works."""
    with dropping(node, [pod_range(other) for other in nodes() if other != node]):
        yield


@contextmanager
def separated(node: str, other: str) -> Iterator[None]:
    with dropping(node, [pod_range(other), container_address(other)]):
        yield
