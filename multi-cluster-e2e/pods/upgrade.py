"""`isthmus upgrade` from a release with one agent, and its rollback. `deploy/kind/upgrade.sh` starts the lab for these tests."""

import time
from functools import partial

import pytest

from cli import EAST, WEST, isthmus
from components import AGENT, GATEWAY, helm, pods_of, wait_rolled_out
from lab import MESHED, STATE, SYSTEM, docker, kubectl, replace_pods, wait_ready
from load import Results, load, set_up

CLUSTERS = ("east", "west")
KINDS = ("request", "lookup", "pod")


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    set_up()


@pytest.fixture(scope="session")
def restart() -> Results:
    """What it costs to restart the old agents."""
    with load() as results:
        for cluster in CLUSTERS:
            replace_pods(SYSTEM, AGENT, cluster)
    return results


def roll_back(cluster: str) -> None:
    """The gateways wait, because only a running leader publishes their addresses."""
    rollout = partial(kubectl, "-n", SYSTEM, "rollout", cluster=cluster)
    old = [f"pod/{pod}" for pod in pods_of(AGENT, cluster)]
    rollout("pause", f"deployment/{GATEWAY}")
    helm("rollback", "isthmus", cluster=cluster)
    wait_ready(SYSTEM, AGENT, cluster)
    kubectl("-n", SYSTEM, "wait", "--for=delete", "--timeout=60s", *old, cluster=cluster)
    rollout("resume", f"deployment/{GATEWAY}")
    wait_rolled_out(cluster)


def upgrade() -> str:
    """To the image with the current build."""
    server = docker("inspect", "--format={{.NetworkSettings.Networks.kind.IPAddress}}", "east-control-plane").strip()
    output = isthmus("upgrade", EAST, WEST, "--set=image.tag=next", f"--servers={server}:30400", f"--identity={STATE}/ca/admin")
    for cluster in CLUSTERS:
        wait_rolled_out(cluster)
    return output


def test_upgrade_costs_no_more_than_a_restart(restart: Results) -> None:
    with load() as results:
        assert f"kind-west: {MESHED}/client" in upgrade()
    assert "routes" in kubectl("explain", "virtualservices.spec.hosts")
    for kind in KINDS:
        assert len(results.failed(kind)) <= len(restart.failed(kind)), kind


def test_all_paths_work_after_a_rollback() -> None:
    with load():
        for cluster in CLUSTERS:
            roll_back(cluster)
    with load() as results:
        time.sleep(10)
    assert not results.failures


def test_new_sidecars_work_after_a_second_upgrade() -> None:
    upgrade()
    # Only the clients, so that new sidecars call old ones.
    for cluster in CLUSTERS:
        replace_pods(MESHED, "client", cluster)
    with load() as results:
        replace_pods(SYSTEM, AGENT)
    assert not results.failures
