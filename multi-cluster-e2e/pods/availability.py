"""Failures of the control plane and of nodes under load. These tests need a lab of their own: see README.md."""

import json
import os
import time
from collections.abc import Iterator
from functools import partial
from statistics import median

import pytest

import resources
from lab import CALLERS, HERE, KUBECTL, MESHED, STATE, SYSTEM, apply, docker, kubectl, replace_pods, run, wait_for, wait_ready
from load import hosts, load
from workload import HTTP

AGENT, GATEWAY = "isthmus-agent", "isthmus-gateway"
CONTROL_PLANE, WORKERS = "west-control-plane", ("west-worker", "west-worker2")
CHART = str(HERE.parents[1] / "deploy/chart")
API_SERVER = "/etc/kubernetes/manifests/kube-apiserver.yaml"
# The defaults of the chart: 10 s before a gateway stops, and 30 s to drain.
DRAIN_SECONDS = 40
CHURN_SECONDS = int(os.environ.get("ISTHMUS_CHURN_SECONDS", "1800"))
CUT_OFF = """add table inet cut-off
add chain inet cut-off in { type filter hook prerouting priority -500; policy drop; }
add chain inet cut-off out { type filter hook postrouting priority -500; policy drop; }"""


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    """Applications and CoreDNS stay on the control plane, so that only Isthmus is affected by the other nodes."""
    # Otherwise each kubectl gets as much CPU as all containers together.
    os.nice(10)
    for caller in CALLERS:
        node = {"nodeSelector": {"kubernetes.io/hostname": f"{caller.cluster}-control-plane"}}
        objects = [*resources.client(caller), *resources.server(caller.cluster, caller.namespace)]
        for deployment in (item for item in objects if item["kind"] == "Deployment"):
            deployment["spec"]["template"]["spec"] |= node
            deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "50m"}}
        for service in (item for item in objects if item["kind"] == "Service"):
            service["spec"]["ipFamilyPolicy"] = "PreferDualStack"
        if caller.namespace == MESHED:
            objects.append(resources.resource("PeerAuthentication", "default", mtls={"mode": "STRICT"}))
        apply(*objects, cluster=caller.cluster)
        # Under this load, kube-proxy needs more than its usual share of the CPU.
        kubectl("-n", "kube-system", "set", "resources", "daemonset/kube-proxy", "--requests=cpu=200m", cluster=caller.cluster)
        pinned = json.dumps({"spec": {"template": {"spec": node}}})
        kubectl("-n", "kube-system", "patch", "deployment/coredns", "--patch", pinned, cluster=caller.cluster)
    for caller in CALLERS:
        for namespace, name in ((caller.namespace, "client"), (caller.namespace, caller.cluster), ("kube-system", "coredns")):
            wait_ready(namespace, name, caller.cluster)
        kubectl("-n", "kube-system", "rollout", "status", "daemonset/kube-proxy", cluster=caller.cluster)


@pytest.fixture(autouse=True)
def healthy_lab() -> Iterator[None]:
    yield
    kubectl("uncordon", CONTROL_PLANE, *WORKERS)
    for name in (AGENT, GATEWAY):
        wait_ready(SYSTEM, name)


def leader() -> str:
    return kubectl("-n", SYSTEM, "get", "lease", AGENT, "-o", "jsonpath={.spec.holderIdentity}")


def pods_of(name: str) -> list[str]:
    return kubectl(
        "-n", SYSTEM, "get", "pods", "-l", f"app.kubernetes.io/name={name}", "-o", "jsonpath={..metadata.name}"
    ).split()


def status(pod: str) -> dict[str, dict[str, object]]:
    return dict(json.loads(kubectl("get", "--raw", f"/api/v1/namespaces/{SYSTEM}/pods/{pod}:15014/proxy/status")))


def delete_leader() -> None:
    kubectl("-n", SYSTEM, "delete", "pod", leader())
    wait_ready(SYSTEM, AGENT)
    wait_for(lambda: bool(leader()), True)


def helm(*arguments: str) -> None:
    program = run(HERE.parents[1] / "deploy/setup/kubernetes.sh", "helm").stdout.strip() + "/helm"
    run(program, "--kube-context=kind-west", f"--namespace={SYSTEM}", *arguments, "--wait")


def test_all_paths_have_both_ip_families() -> None:
    for caller in CALLERS:
        for target in hosts(caller):
            wait_for(partial(caller.call, "status", target), 200)
            assert [":" in address for address in caller.call("addresses", target)] == [False, True], (caller, target)
    with load() as results:
        time.sleep(5)
    assert not results.failures


def test_replaced_agents_and_servers_cost_nothing() -> None:
    with load() as results:
        replace_pods(SYSTEM, AGENT)
        delete_leader()
        for cluster in ("east", "west"):
            kubectl("-n", SYSTEM, "rollout", "restart", "statefulset/isthmus-server", cluster=cluster)
            kubectl("-n", SYSTEM, "rollout", "status", "statefulset/isthmus-server", "--timeout=120s", cluster=cluster)
    assert not results.failures


def test_replaced_gateways_drain_their_connections() -> None:
    with load() as results:
        replace_pods(SYSTEM, GATEWAY)
    assert not results.failed("request", "lookup", "pod")
    assert all(failure.seconds >= DRAIN_SECONDS for failure in results.failed("connection"))


def test_drained_nodes_fail_no_request() -> None:
    with load() as results:
        for node in (*WORKERS, CONTROL_PLANE):
            kubectl(
                "drain", node, "--pod-selector=app.kubernetes.io/part-of=isthmus", "--ignore-daemonsets", "--delete-emptydir-data"
            )
            kubectl("uncordon", node)
            for name in (AGENT, GATEWAY):
                wait_ready(SYSTEM, name)
    assert not results.failed("request", "lookup", "pod")
    assert all(failure.seconds >= DRAIN_SECONDS for failure in results.failed("connection"))


def test_frozen_node_with_the_leader_and_a_gateway() -> None:
    kubectl("cordon", CONTROL_PLANE)
    for name in (AGENT, GATEWAY):
        replace_pods(SYSTEM, name)
    kubectl("uncordon", CONTROL_PLANE)
    old = leader()
    node = kubectl("-n", SYSTEM, "get", "pod", old, "-o", "jsonpath={.spec.nodeName}")
    assert GATEWAY in kubectl("-n", SYSTEM, "get", "pods", f"--field-selector=spec.nodeName={node}")
    try:
        with load() as results:
            # The kernel of a paused container still forwards packets and accepts connections.
            docker("exec", node, "nft", CUT_OFF)
            docker("pause", node)
            frozen_at = time.time() - results.started
            wait_for(lambda: leader() not in ("", old), True)
            elected_after = time.time() - results.started - frozen_at
            time.sleep(70)
    finally:
        docker("unpause", node)
        docker("exec", node, "nft", "delete table inet cut-off")
    last = {kind: round(max((it.seconds - frozen_at for it in results.failed(kind)), default=0), 1) for kind in results.counts}
    print(f"new leader after {elected_after:.1f} s; last failures after {last}")
    assert not [failure for failure in results.failed("request", "lookup", "pod") if failure.seconds > frozen_at + 15]


def test_api_server_outage_fails_no_request() -> None:
    with load(creates_pods=False) as results:
        docker("exec", CONTROL_PLANE, "mv", API_SERVER, "/tmp/")
        try:
            time.sleep(300)
        finally:
            docker("exec", CONTROL_PLANE, "mv", "/tmp/kube-apiserver.yaml", API_SERVER)
            wait_for(lambda: run(KUBECTL, "--context=kind-west", "get", "--raw=/readyz", check=False).returncode, 0, 120)
        # Controllers act on what they have missed.
        time.sleep(45)
    assert not results.failures


def test_ca_rotation_with_a_new_leader_in_each_step() -> None:
    def trust() -> dict[str, object]:
        time.sleep(3)
        return status(leader())["trust"]

    old, steps = trust()["signs"], []
    with load() as results:
        run(STATE / "isthmus", "trust", "rotate", "west", "--detach")
        wait_for(lambda: trust()["rotation"], "announced")
        while step := trust()["rotation"]:
            steps.append(step)
            delete_leader()
            wait_for(partial(lambda step: trust()["rotation"] != step, step), True, 240)
    print(f"new leaders in the steps {steps}")
    assert len({status(pod)["trust"]["signs"] for pod in pods_of(AGENT)} - {old}) == 1
    assert not results.failures


def test_upgrade_and_rollback_fail_no_request() -> None:
    with load() as results:
        helm("upgrade", "isthmus", CHART, "--reuse-values", f"--set-string=podAnnotations.build={os.getpid()}")
        helm("rollback", "isthmus")
        wait_for(lambda: len(pods_of(GATEWAY)), 2)
    assert not results.failed("request", "lookup", "pod")


def usage() -> dict[str, tuple[int, int]]:
    """The anonymous memory in kB and the number of descriptors, for each agent and gateway in west."""
    script = """for p in $(grep -lxE 'isthmus-(agent|gateway)' /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3); do
        echo "$(cat /proc/$p/comm)/$p" $(grep RssAnon /proc/$p/status | tr -dc 0-9) $(ls /proc/$p/fd | wc -l); done"""
    rows = [
        (node, *line.split())
        for node in (CONTROL_PLANE, *WORKERS)
        for line in docker("exec", node, "sh", "-c", script).splitlines()
    ]
    return {f"{node}/{process}": (int(memory), int(descriptors)) for node, process, memory, descriptors in rows}


def test_churn_fails_no_request_and_leaks_nothing() -> None:
    helm("upgrade", "isthmus", CHART, "--reuse-values", "--set=agent.certificateSeconds=120")
    replace_pods(SYSTEM, GATEWAY)
    apply(*resources.server("churn"))
    samples: list[dict[str, tuple[int, int]]] = []
    deadline = time.monotonic() + CHURN_SECONDS
    with load() as results:
        while time.monotonic() < deadline:
            rules = [{"to": [{"operation": {"ports": [str(HTTP)], "paths": [f"/{len(samples)}"]}}]}]
            apply(resources.resource("AuthorizationPolicy", "churn", action="DENY", rules=rules))
            replace_pods(MESHED, "churn")
            samples.append(usage())
    assert not results.failures
    third = len(samples) // 3
    early, late = samples[third : 2 * third], samples[2 * third :]
    print(f"{len(samples)} pods replaced; kB and descriptors after a third: {early[0]}, at the end: {late[-1]}")
    assert samples[0].keys() == samples[-1].keys(), "a process has restarted"
    for process in samples[0]:
        for column, tolerance in enumerate((2048, 5)):
            before, after = (median(sample[process][column] for sample in part) for part in (early, late))
            assert after <= before + tolerance, (process, before, after)
