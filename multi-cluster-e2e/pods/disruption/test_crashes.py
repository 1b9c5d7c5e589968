"""Processes are killed, with and without a control plane. These tests also run in the lab of `make kind`."""

from functools import partial

import pytest

from support.components import AGENT, GATEWAY, SERVER, wait_rolled_out, without_api_servers, without_servers
from support.lab import POOL, docker, nodes, replace_pods, wait_for
from support.sample import ECHO, answers, wait_for_new_export

pytestmark = pytest.mark.usefixtures("sample_pods")
CLUSTERS = ("east", "west")
# Until kube-proxy knows that one of two gateways is gone, half of the attempts go to it. So one in 4,096 requests fails all of these.
ATTEMPTS = 12


def kill(binary: str, cluster: str) -> None:
    """Kills one process, and returns when the kubelet has restarted it."""

    def processes() -> set[tuple[str, str]]:
        script = f"pgrep -x -f '/usr/local/bin/{binary} --config=.*' || true"
        return {(node, pid) for node in nodes(cluster) for pid in docker("exec", node, "sh", "-c", script).split()}

    before = processes()
    node, pid = min(before)
    docker("exec", node, "kill", "-KILL", pid)
    wait_for(lambda: len(processes() - before), 1, 120)


def kill_under_load(binary: str, attempts: int = 1) -> None:
    for cluster in CLUSTERS:
        killed = POOL.submit(kill, binary, cluster)
        while not killed.done():
            assert answers(ECHO, attempts=attempts) == {"west"}, f"{binary} of {cluster}"
        killed.result()
    wait_for(partial(answers, ECHO, 20), {"west"})


@pytest.fixture(autouse=True)
def all_replicas() -> None:
    for cluster in CLUSTERS:
        wait_rolled_out(cluster)


def test_export_arrives_although_a_server_is_killed() -> None:
    killed = POOL.submit(kill, SERVER, "west")
    wait_for_new_export()
    killed.result()


def test_killed_agents_fail_no_request() -> None:
    # The guarantee covers names that each CoreDNS has cached, and an earlier phase replaces the pods of CoreDNS.
    assert answers(ECHO, 20) == {"west"}
    kill_under_load(AGENT)


def test_killed_gateways_fail_no_retried_request() -> None:
    kill_under_load(GATEWAY, ATTEMPTS)


@pytest.mark.slow
def test_imports_outlast_crashes_without_servers() -> None:
    with without_servers():
        kill_under_load(AGENT)
        kill_under_load(GATEWAY, ATTEMPTS)
    wait_for_new_export()


# Kubernetes needs a minute to recover from this outage.
@pytest.mark.soak
@pytest.mark.outages
def test_imports_outlast_crashes_without_any_control_plane() -> None:
    with without_servers(), without_api_servers(*CLUSTERS):
        assert answers(ECHO) == {"west"}
        for cluster in CLUSTERS:
            kill(AGENT, cluster)
        assert answers(ECHO) == {"west"}
        kill_under_load(GATEWAY, ATTEMPTS)
    wait_for_new_export()

    # CoreDNS watches the API server again only after a backoff, so it would miss the Services of the next test.
    for cluster in CLUSTERS:
        replace_pods("kube-system", "coredns", cluster)
