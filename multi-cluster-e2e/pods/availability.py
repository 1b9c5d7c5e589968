"""Failures of the control plane and of nodes under load. These tests need a lab of their own: see README.md."""

import os
import re
import time
from collections.abc import Iterator
from functools import partial
from statistics import median

import pytest

import resources
from components import AGENT, CHART, DEPLOY, GATEWAY, delete_leader, helm, leader, pods_of, status, wait_rolled_out
from lab import (
    CALLERS,
    KUBECTL,
    LOCAL,
    MESHED,
    PLAIN,
    STATE,
    SYSTEM,
    applied,
    apply,
    docker,
    host,
    kubectl,
    replace_pods,
    run,
    wait_for,
    wait_ready,
)
from load import hosts, load, set_up
from workload import HTTP

CONTROL_PLANE, WORKERS = "west-control-plane", ("west-worker", "west-worker2")
API_SERVER = "/etc/kubernetes/manifests/kube-apiserver.yaml"
# The defaults of the chart: 10 s before a gateway stops, and 30 s to drain.
DRAIN_SECONDS = 40
CHURN_SECONDS = int(os.environ.get("ISTHMUS_CHURN_SECONDS", "1800"))
# The tag of another image in the nodes of west. Without one, the upgrade replaces the pods with the same build.
OTHER_BUILD = os.environ.get("ISTHMUS_OTHER_BUILD")
CUT_OFF = """add table inet cut-off
add chain inet cut-off in { type filter hook prerouting priority -500; policy drop; }
add chain inet cut-off out { type filter hook postrouting priority -500; policy drop; }"""
SEPARATE_REPLICAS = """add table inet hold
add chain inet hold replicas { type filter hook forward priority -500; }
add rule inet hold replicas tcp dport 15013 reject with tcp reset"""


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    set_up()


@pytest.fixture(autouse=True)
def healthy_lab() -> Iterator[None]:
    yield
    kubectl("uncordon", CONTROL_PLANE, *WORKERS)
    wait_rolled_out()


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


def scale_servers(replicas: int) -> None:
    for cluster in ("east", "west"):
        kubectl("-n", SYSTEM, "scale", "statefulset/isthmus-server", f"--replicas={replicas}", cluster=cluster)
    for cluster in ("east", "west"):
        wait_for(partial(pods_of, "isthmus-server", cluster), ["isthmus-server-0"] * replicas)


def test_new_agents_need_neither_servers_nor_the_issuer_of_tokens() -> None:
    samples = DEPLOY / "kind/samples"
    jwks = next(line for line in (samples / "tokens.yaml").read_text().splitlines() if '"keys"' in line)
    token = {"Authorization": f"Bearer {(samples / 'token.jwt').read_text().strip()}"}
    serve = ["sh", "-c", f'echo "$0" >/tmp/jwks; exec python3 -m http.server --bind :: --directory /tmp {HTTP}', jwks]
    guarded = partial(resources.resource, name="guarded", selector={"matchLabels": {"app": "guarded"}})
    rule = {"issuer": "sample-issuer", "jwksUri": f"http://{host('issuer', PLAIN)}:{HTTP}/jwks"}
    policies = [
        guarded("RequestAuthentication", jwtRules=[rule]),
        guarded("AuthorizationPolicy", rules=[{"from": [{"source": {"requestPrincipals": ["*"]}}]}]),
    ]

    def statuses() -> list[int]:
        return [LOCAL.call("status", host("guarded"), "/", headers) for headers in (token, {})]

    with applied(*resources.server("issuer", PLAIN, command=serve), *resources.server("guarded"), *policies):
        wait_ready(MESHED, "guarded")
        wait_for(statuses, [200, 403], 120)
        kubectl("-n", PLAIN, "delete", "deployment/issuer")
        try:
            scale_servers(0)
            # The leader stores its state at most 6 s after a change.
            time.sleep(6)
            kubectl("-n", SYSTEM, "delete", "pod", *pods_of(AGENT))
            wait_ready(SYSTEM, AGENT)
            replace_pods(MESHED, "guarded")
            replace_pods(MESHED, "client")
            assert statuses() == [200, 403]
            assert LOCAL.call("status", host("east", MESHED, "clusterset")) == 200
        finally:
            scale_servers(1)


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


def hold_rotation(cluster: str, is_held: bool) -> None:
    """A leader confirms no step of a CA rotation while it cannot hear from the other replica."""
    for node in kubectl("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}", cluster=cluster).split():
        docker("exec", node, "nft", SEPARATE_REPLICAS if is_held else "add table inet hold\ndelete table inet hold")


def rotation() -> tuple[object, list[str]]:
    """The step, and the clusters that delay it."""
    time.sleep(1)
    text = run(STATE / "isthmus", "trust", "status").stdout
    return status(leader())["trust"]["rotation"], re.findall(r"(\w+) \(connected", text)


def test_ca_rotation_with_a_new_leader_in_each_step() -> None:
    old = status(leader())["trust"]["signs"]
    held, free = "east", "west"
    try:
        with load() as results:
            hold_rotation(held, True)
            run(STATE / "isthmus", "trust", "rotate", "west", "--detach")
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


def test_upgrade_and_rollback_fail_no_request() -> None:
    change = f"image.tag={OTHER_BUILD}" if OTHER_BUILD else f"podAnnotations.build={os.getpid()}"
    with load() as results:
        helm("upgrade", "isthmus", CHART, "--reuse-values", f"--set-string={change}")
        wait_rolled_out()
        helm("rollback", "isthmus")
        wait_rolled_out()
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
    wait_rolled_out()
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
