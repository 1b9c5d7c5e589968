"""Rollouts, and failures of the control plane and of nodes, under load."""

import time
import uuid
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from support import resources
from support.callers import LOCAL
from support.certificates import create_root, issuer_of_ca
from support.cli import WEST, isthmus
from support.components import (
    AGENT,
    GATEWAY,
    SERVER,
    delete_leader,
    leader,
    pods_of,
    status,
    wait_rolled_out,
    without_api_servers,
    without_servers,
)
from support.lab import (
    DEPLOY,
    MESHED,
    PLAIN,
    SYSTEM,
    WORKER,
    applied,
    docker,
    host,
    kubectl,
    nodes,
    replace_pods,
    restart,
    run,
    wait_for,
    wait_ready,
)
from support.load import BETWEEN_CLUSTERS, EACH_PROXY, load
from workload import HTTP

# A gateway stops after 10 s, and then drains for the 20 s of `values.yaml`.
DRAIN_SECONDS = 30
# Longer than the Lease of the leader. `soak/test_outages.py` has five minutes.
OUTAGE_SECONDS = 30
CUT_OFF = """add table inet cut-off
add chain inet cut-off in { type filter hook prerouting priority -500; policy drop; }
add chain inet cut-off out { type filter hook postrouting priority -500; policy drop; }"""


@pytest.fixture(autouse=True)
def healthy_lab(load_pods: None) -> Iterator[None]:
    yield
    kubectl("uncordon", *nodes())
    wait_rolled_out()


def test_all_paths_have_both_ip_families() -> None:
    for caller, targets in BETWEEN_CLUSTERS.items():
        for target in targets:
            wait_for(partial(caller.call, "status", target), 200)
            assert [":" in address for address in caller.call("addresses", target)] == [False, True], (caller, target)


@pytest.mark.slow
@pytest.mark.usefixtures("all_pods")
def test_replaced_agents_servers_and_ca_cost_nothing(tmp_path: Path) -> None:
    """The new CA comes from a Secret in Istio's format."""
    root = uuid.uuid4().hex
    create_root(tmp_path, root)
    isthmus("ca", "issue", f"--ca={tmp_path}", "--clusterset=lab", "--cluster=west", f"--out={tmp_path}/west", "--secret=default")
    with applied(yaml.safe_load((tmp_path / "west/secret.yaml").read_text())), load(EACH_PROXY) as results:
        replace_pods(SYSTEM, AGENT)
        delete_leader()
        isthmus("join", WEST, "--ca-secret=default/cacerts")
        # Meanwhile, the rotation waits 100 s for the kubelets to update the CA files of pods.
        for cluster in ("east", "west"):
            kubectl("-n", SYSTEM, "rollout", "restart", f"statefulset/{SERVER}", cluster=cluster)
            kubectl("-n", SYSTEM, "rollout", "status", f"statefulset/{SERVER}", "--timeout=120s", cluster=cluster)
        wait_for(lambda: (root in issuer_of_ca("west"), status(leader())["trust"]["rotation"]), (True, None), 400)
    assert not results.failures
    proxies = partial(run, "isthmus", "proxy", "status", WEST, "-o", "json", check=False)
    # Each one has closed its previous stream.
    wait_for(lambda: [proxies().stdout.count(name) for name in ("kube-system/isthmus-node-", "machine:one")], [2, 1])


@pytest.mark.slow
@pytest.mark.usefixtures("few_pods")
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
        with without_servers():
            # The leader stores its state at most 6 s after a change.
            time.sleep(6)
            kubectl("-n", SYSTEM, "delete", "pod", *pods_of(AGENT))
            wait_ready(SYSTEM, AGENT)
            replace_pods(MESHED, "guarded")
            replace_pods(MESHED, "client")
            assert statuses() == [200, 403]
            assert LOCAL.call("status", host("east", MESHED, "clusterset")) == 200


@pytest.mark.usefixtures("few_pods")
def test_drained_node_and_replaced_gateways_fail_no_request() -> None:
    with load() as results:
        kubectl("drain", WORKER, f"--pod-selector=app.kubernetes.io/name in ({AGENT},{GATEWAY})", "--delete-emptydir-data")
        kubectl("uncordon", WORKER)
        # In turn: the agent and kube-proxy have 10 s to remove a gateway, and all nodes share the cores of one machine.
        for cluster in ("east", "west"):
            restart(SYSTEM, GATEWAY, cluster)
        for cluster in ("east", "west"):
            wait_rolled_out(cluster)
    assert not results.failed("request", "lookup", "pod")
    assert all(failure.seconds >= DRAIN_SECONDS for failure in results.failed("connection"))


def on_worker(name: str) -> list[str]:
    pods = kubectl("-n", SYSTEM, "get", "pods", f"--field-selector=spec.nodeName={WORKER}")
    return [pod for pod in pods_of(name) if pod in pods]


@pytest.mark.slow
@pytest.mark.usefixtures("few_pods")
def test_frozen_node_with_the_leader_and_a_gateway() -> None:
    for name in (AGENT, GATEWAY):
        if len(on_worker(name)) != 1:
            replace_pods(SYSTEM, name)
    [old] = on_worker(AGENT)
    if leader() != old:
        # Otherwise, the replacement of the leader could win the election.
        kubectl("cordon", *nodes())
        kubectl("-n", SYSTEM, "delete", "pod", leader())
        wait_for(leader, old)
        kubectl("uncordon", *nodes())
        wait_ready(SYSTEM, AGENT)
    assert on_worker(AGENT) == [old] and len(on_worker(GATEWAY)) == 1
    try:
        with load() as results:
            # The kernel of a paused container still forwards packets and accepts connections.
            docker("exec", WORKER, "nft", CUT_OFF)
            docker("pause", WORKER)
            frozen_at = time.time() - results.started
            wait_for(lambda: leader() not in ("", old), True)
            elected_after = time.time() - results.started - frozen_at
            kubectl("wait", "--for=condition=Ready=Unknown", f"node/{WORKER}", "--timeout=120s")
    finally:
        docker("unpause", WORKER)
        docker("exec", WORKER, "nft", "delete table inet cut-off")
    kubectl("wait", "--for=condition=Ready", f"node/{WORKER}", "--timeout=120s")
    last = {kind: round(max((it.seconds - frozen_at for it in results.failed(kind)), default=0), 1) for kind in results.counts}
    print(f"new leader after {elected_after:.1f} s; last failures after {last}")
    assert not [failure for failure in results.failed("request", "lookup", "pod") if failure.seconds > frozen_at + 15]


@pytest.mark.slow
@pytest.mark.usefixtures("few_pods")
def test_api_server_outage_fails_no_request() -> None:
    with load(creates_pods=False) as results, without_api_servers("west"):
        time.sleep(OUTAGE_SECONDS)
    assert not results.failures
