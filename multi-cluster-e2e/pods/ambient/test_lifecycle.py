"""Pods join and leave, and node proxies are replaced, crash and are missing."""

import json
from contextlib import ExitStack

import pytest

from support.ambient import IMPORT, MODE, SERVER, condition, node_proxies, patch_daemon_set, reaches, strict, system
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE_AMBIENT, REMOTE_PLAIN
from support.lab import AMBIENT, PLAIN, WORKER, applied, docker, host, kubectl, pod_field, run, wait_for, wait_ready
from support.resources import container, deployment, server

pytestmark = pytest.mark.usefixtures("all_pods")


def test_running_pods_join_and_leave_without_a_failed_connection() -> None:
    target, imported = host("server", PLAIN), host("server", PLAIN, "clusterset")
    with ExitStack() as stack:
        routes = [(LOCAL_PLAIN, target), (LOCAL, target), (REMOTE_AMBIENT, imported), (REMOTE_PLAIN, imported)]
        loads = [stack.enter_context(caller.during("load", name, False)) for caller, name in routes]
        before = stack.enter_context(LOCAL_PLAIN.during("hold", target))
        kubectl("label", "namespace", PLAIN, f"{MODE}=ambient")
        try:
            wait_for(lambda: [condition(PLAIN, app) for app in ("client", "server")], ["True"] * 2)
            with applied(strict()):
                wait_for(lambda: reaches(LOCAL_PLAIN, SERVER), True)
                assert f"{PLAIN}/server-" in run("isthmus", "proxy", "status", "--context", "kind-west").stdout
            meanwhile = stack.enter_context(LOCAL_PLAIN.during("hold", target))
        finally:
            kubectl("label", "namespace", PLAIN, f"{MODE}-")
        wait_for(lambda: [condition(PLAIN, app) for app in ("client", "server")], ["False"] * 2)
        with applied(strict()):
            wait_for(lambda: reaches(LOCAL_PLAIN, SERVER), False)
    assert [list(load.result()) for load in loads] == [["200"]] * len(loads), [load.result() for load in loads]
    assert (before.result(), meanwhile.result()) == ("open", "open")


def test_pod_reaches_itself_through_its_service() -> None:
    with applied(strict()):
        wait_for(lambda: reaches(LOCAL_PLAIN, SERVER), False)
        kubectl("-n", AMBIENT, "exec", "deployment/server", "-c", "app", "--", "curl", "-sSf", f"http://{SERVER}:8080/")


def test_connection_fails_over_before_the_control_plane_knows() -> None:
    local = server("server", AMBIENT, command=["sh", "-c", "python3 -m workload.servers & exec sleep infinity"])
    with applied(*local, cluster="east"):
        wait_ready(AMBIENT, "server", "east")
        wait_for(lambda: REMOTE_AMBIENT.call("pods", IMPORT), [pod_field(AMBIENT, "server", "metadata.name", "east")])
        # The pod stays ready for 100 failed probes.
        kubectl("-n", AMBIENT, "exec", "deployment/server", "-c", "app", "--", "pkill", "-KILL", "python3", cluster="east")
        assert REMOTE_AMBIENT.call("pods", IMPORT) == [pod_field(AMBIENT, "server", "metadata.name")]


@pytest.mark.slow
def test_upgrade_refuses_no_connection_and_keeps_open_ones() -> None:
    wait_for(lambda: len(node_proxies()), 1, seconds=120)
    [old] = node_proxies()
    with LOCAL_AMBIENT.during("load", SERVER, False) as load, LOCAL_AMBIENT.during("hold", SERVER) as held:
        with LOCAL_PLAIN.during("hold", SERVER) as plaintext:
            system("rollout", "restart", "daemonset/isthmus-node")
            wait_for(lambda: "stopping" in system("logs", "--since=30s", old), True)
            assert not plaintext.done()
            with applied(strict()):
                assert plaintext.result(30) == "closed", "the old process follows policies"
        assert not held.done()
        system("wait", "--for=delete", f"pod/{old}", "--timeout=120s")
        assert held.result(30) == "closed"
    assert list(load.result()) == ["200"], load.result()


@pytest.mark.slow
def test_descriptors_return_after_pods_have_ended() -> None:
    def namespaces() -> int:
        script = "for p in /proc/[0-9]*; do grep -qsx isthmus-node $p/comm && ls -l $p/fd; done; true"
        return docker("exec", WORKER, "sh", "-c", script).count("net:[")

    before = namespaces()
    with applied(deployment("short", AMBIENT, container(command=["sleep", "infinity"]), replicas=5)):
        # Both the node proxy and the setup process of the node hold the namespace of each pod.
        wait_for(namespaces, before + 2 * 5)
    # Listeners and connections keep the namespace of their pod open.
    wait_for(namespaces, before)


def test_pods_fail_closed_without_the_node_proxy() -> None:
    def init_state() -> list[str]:
        return list(json.loads(pod_field(AMBIENT, "server", "status.initContainerStatuses[0].state")))

    patch_daemon_set(nodeSelector={"missing": "label"})
    try:
        system("delete", "pods", "-l", "app.kubernetes.io/name=isthmus-node", "--grace-period=1")
        assert not reaches(LOCAL_PLAIN, SERVER)
        assert not reaches(LOCAL_AMBIENT, host("server", PLAIN))
        # As after a reboot, the pod gets a network namespace without rules.
        uid = pod_field(AMBIENT, "server", "metadata.uid").replace("-", ".")
        kill = f"for p in /proc/[0-9]*; do grep -qs pod{uid} $p/cgroup && kill -9 ${{p#/proc/}}; done; true"
        docker("exec", WORKER, "sh", "-c", kill)
        wait_for(init_state, ["running"])
        assert not reaches(LOCAL_PLAIN, pod_field(AMBIENT, "server", "status.podIP"))
        assert init_state() == ["running"]
    finally:
        patch_daemon_set(nodeSelector={"missing": None})
    wait_for(lambda: reaches(LOCAL_AMBIENT, SERVER), True, seconds=120)
