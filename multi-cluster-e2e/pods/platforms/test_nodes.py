"""Nodes with the properties of other CNIs, container runtimes and operating systems."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from support.ambient import MODE, SERVER, condition, reaches, strict, system
from support.callers import LOCAL_AMBIENT, LOCAL_PLAIN
from support.cli import WEST, isthmus
from support.lab import (
    AMBIENT,
    PLAIN,
    WORKER,
    Json,
    address,
    applied,
    docker,
    kubectl,
    nodes,
    pod_field,
    run,
    wait_for,
    wait_ready,
)
from support.resources import container, deployment
from workload import HTTP

pytestmark = pytest.mark.usefixtures("all_pods")

# With cgroup v1, each controller has a root. With cgroup v2, a process can only be in a leaf.
OTHER_CGROUPS = "$(ls /sys/fs/cgroup/init.scope/cgroup.procs 2>/dev/null || ls /sys/fs/cgroup/*/cgroup.procs)"


def on_worker(script: str) -> str:
    return docker("exec", WORKER, "bash", "-ec", script)


def processes(namespace: str, app: str, name: str = ".") -> list[str]:
    uid = pod_field(namespace, app, "metadata.uid").replace("-", ".")
    return on_worker(f"for p in $(pgrep '{name}'); do ! grep -qs pod{uid} /proc/$p/cgroup || echo $p; done").split()


def restarts(namespace: str, app: str) -> int:
    return sum(map(int, pod_field(namespace, app, "status.containerStatuses[*].restartCount").split()))


def join_while_running(app: str) -> None:
    kubectl("-n", PLAIN, "label", "pods", "-l", f"app={app}", f"{MODE}=ambient")
    wait_for(lambda: condition(PLAIN, app), "True")


def is_plugin_chained() -> bool:
    return "isthmus.conflist" in on_worker("ls /etc/cni/net.d")


def check_reports(*texts: str) -> bool:
    output = run("isthmus", "check", "--output=json", check=False).stdout
    return all(text in output for text in ("node_self_test_failed", *texts))


@contextmanager
def without_nft(daemon_set: str, kind: str, name: str) -> Iterator[None]:
    """The next pod of the DaemonSet cannot load rules, as on a kernel without nftables."""

    def set_path(variable: Json) -> None:
        pod = {kind: [{"name": name, "env": [{"name": "PATH", **variable}]}]}
        system("patch", "daemonset", daemon_set, "-p", json.dumps({"spec": {"template": {"spec": pod}}}))

    set_path({"value": "/missing"})
    try:
        yield
    finally:
        set_path({"$patch": "delete"})
        system("rollout", "status", f"daemonset/{daemon_set}", "--timeout=120s")


def test_probes_pass_although_the_cni_lowers_the_ttl() -> None:
    """Cilium does so when it delivers from the node to a pod."""
    probe = {"httpGet": {"port": HTTP}, "periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 1}
    with applied(strict(), deployment("ttl", AMBIENT, container(readinessProbe=probe))):
        wait_ready(AMBIENT, "ttl")
        wait_for(lambda: reaches(LOCAL_PLAIN, address(AMBIENT, "ttl")), False)
        nft = f"nsenter --net --target {processes(AMBIENT, 'ttl', 'pause')[0]} nft"
        rule = f"iifname != lo tcp dport {HTTP} tcp flags == syn ip ttl set 60 counter"
        on_worker(f"{nft} 'table ip cni {{ chain c {{ type filter hook prerouting priority -300; {rule}; }}; }}'")
        wait_for(lambda: int(re.findall(r"packets (\d+)", on_worker(f"{nft} list table ip cni"))[0]) >= 5, True)
        assert condition(AMBIENT, "ttl", "Ready") == "True"
        assert not reaches(LOCAL_PLAIN, address(AMBIENT, "ttl"))


def test_connections_survive_the_oldest_container_without_a_pause_process() -> None:
    """CRI-O runs none. Here, it leaves the control groups of the pod, so the node proxy cannot find it."""
    first = container("first", command=["sh", "-c", "until [ -e /tmp/end ]; do sleep 0.2; done"])
    with applied(deployment("crio", PLAIN, first, container(readinessProbe={"httpGet": {"port": HTTP}, "periodSeconds": 1}))):
        wait_ready(PLAIN, "crio")
        [pause] = processes(PLAIN, "crio", "pause")
        on_worker(f"for group in {OTHER_CGROUPS}; do echo {pause} >$group || true; done")
        assert not processes(PLAIN, "crio", "pause")
        join_while_running("crio")
        with LOCAL_PLAIN.during("hold", address(PLAIN, "crio")) as held:
            kubectl("-n", PLAIN, "exec", "deployment/crio", "-c", "first", "--", "touch", "/tmp/end")
            wait_for(lambda: restarts(PLAIN, "crio") > 0, True)
            # The node proxy looks at the processes once a second.
            time.sleep(2)
        assert held.result() == "open"


def test_pods_start_on_a_node_whose_shell_is_unusable() -> None:
    """The /bin/sh of Bottlerocket runs no scripts."""
    shell = on_worker("readlink /bin/sh").strip()
    with applied(deployment("joined", PLAIN, container())):
        wait_ready(PLAIN, "joined")
        on_worker("ln -sfn /bin/false /bin/sh")
        try:
            join_while_running("joined")
            wait_for(is_plugin_chained, True)
            # As after a reboot, the pod gets a new network namespace, which the plugin holds.
            on_worker(f"kill -9 {' '.join(processes(PLAIN, 'joined'))} || true")
            with applied(deployment("outside", PLAIN, container())):
                kubectl("-n", PLAIN, "rollout", "status", "deployment/outside", "--timeout=60s")
            wait_for(lambda: restarts(PLAIN, "joined") > 0 and reaches(LOCAL_AMBIENT, address(PLAIN, "joined")), True)
        finally:
            on_worker(f"ln -sfn {shell} /bin/sh")
    wait_for(is_plugin_chained, False)


@pytest.mark.slow
def test_check_names_failed_self_tests_while_the_pods_keep_working() -> None:
    with without_nft("isthmus-node", "containers", "node"), without_nft("isthmus-capture", "initContainers", "self-test"):
        wait_for(lambda: check_reports("west-", "no pod can join ambient mode", "no pod with a sidecar can start"), True)
        assert reaches(LOCAL_AMBIENT, SERVER)
    wait_for(check_reports, False)


@pytest.mark.slow
def test_unused_directory_with_all_plugins_stops_no_pod() -> None:
    """k3d has such a directory."""
    for node in nodes():
        docker("exec", node, "cp", "-rLT", "/opt/cni/bin", "/opt/unused")
    isthmus("upgrade", WEST, "--set=ambient.cni.binDir=/opt/unused")
    try:
        on_worker("rm /opt/cni/bin/isthmus-wait")
        with applied(deployment("joined", PLAIN, container())):
            wait_ready(PLAIN, "joined")
            join_while_running("joined")
            wait_for(lambda: check_reports("set ambient.cni.binDir=/opt/cni/bin"), True)
            assert not is_plugin_chained()
    finally:
        isthmus("upgrade", WEST, "--set=ambient.cni.binDir=/opt/cni/bin")
    wait_for(check_reports, False)


@pytest.mark.slow
def test_check_names_a_node_on_which_the_plugin_has_no_effect() -> None:
    on_worker("cd /etc/cni/net.d; cp $(ls *.conflist | grep -v isthmus | head -n1) 0.conflist")
    try:
        wait_for(lambda: check_reports(WORKER, "0.conflist sorts before", "ambient.cni.enabled=false"), True)
        assert reaches(LOCAL_AMBIENT, SERVER)
    finally:
        on_worker("rm /etc/cni/net.d/0.conflist")
    wait_for(check_reports, False)
