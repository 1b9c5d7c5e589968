"""A long outage of the API server, and leaders that fail throughout a CA rotation."""

import re
import time

import pytest

from support.components import AGENT, delete_leader, leader, pods_of, status, without_api_servers
from support.lab import docker, nodes, run, wait_for
from support.load import load

pytestmark = pytest.mark.usefixtures("load_pods")
SEPARATE_REPLICAS = """add table inet hold
add chain inet hold replicas { type filter hook forward priority -500; }
add rule inet hold replicas tcp dport 15013 reject with tcp reset"""


def test_five_minutes_without_the_api_server_fail_no_request() -> None:
    with load(creates_pods=False) as results:
        with without_api_servers("west"):
            time.sleep(300)
        # Controllers act on what they have missed.
        time.sleep(45)
    assert not results.failures


def hold_rotation(cluster: str, is_held: bool) -> None:
    """A leader confirms no step of a CA rotation while it cannot hear from the other replica."""
    for node in nodes(cluster):
        docker("exec", node, "nft", SEPARATE_REPLICAS if is_held else "add table inet hold\ndelete table inet hold")


def rotation() -> tuple[object, list[str]]:
    """The step, and the clusters that delay it."""
    time.sleep(1)
    text = run("isthmus", "trust", "status").stdout
    return status(leader())["trust"]["rotation"], re.findall(r"(\w+) \(connected", text)


def test_ca_rotation_with_a_new_leader_in_each_step() -> None:
    old = status(leader())["trust"]["signs"]
    held, free = "east", "west"
    try:
        with load() as results:
            hold_rotation(held, True)
            run("isthmus", "trust", "rotate", "west", "--detach")
            for step in ("announced", "distributed", "active", "retiring", "removed"):
                # `retiring` ends after 10 s, and needs no confirmation.
                wait_for(rotation, (step, [] if step == "retiring" else [held]), 240)
                delete_leader()
                if step != "retiring":
                    # The clusters take turns, so that one of them has not confirmed the next step.
                    hold_rotation(free, True)
                    hold_rotation(held, False)
                    held, free = free, held
            wait_for(rotation, (None, []), 240)
    finally:
        hold_rotation(held, False)
    assert len({status(pod)["trust"]["signs"] for pod in pods_of(AGENT)} - {old}) == 1
    assert not results.failures
