"""Maintenance, faults and zones in a cluster with three nodes. Run it with nothing else on the machine.

The agents and gateways of west run on its two workers. Clients and servers run on the control plane, which never fails.
"""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from functools import partial

import pytest

from support import kind, node_faults, resources
from support.callers import LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE_AMBIENT, Caller
from support.cli import WEST, isthmus, problems
from support.components import AGENT, GATEWAY, leader, wait_rolled_out
from support.fake_load_balancer import load_balancer
from support.lab import AMBIENT, CONTROL_PLANE, HERE, PLAIN, SYSTEM, Json, apply, host, kubectl, nodes, wait_for, wait_ready
from support.load import BETWEEN_CLUSTERS, Paths, Results, load, set_up

WORKERS = ["west-worker", "west-worker2"]
CONTROL = host("west", PLAIN)
PATHS: Paths = BETWEEN_CLUSTERS | {
    LOCAL_PLAIN: [*BETWEEN_CLUSTERS[LOCAL_PLAIN], host("west", PLAIN, "clusterset"), CONTROL],
    LOCAL_AMBIENT: [host("east", AMBIENT, "clusterset"), host("west", AMBIENT, "clusterset")],
    REMOTE_AMBIENT: [host("west", AMBIENT, "clusterset")],
}
# Longer than two periods in which a kubelet corrects the status of its pods.
FAULT_SECONDS = 30
# Each path gets one request and one lookup a second.
MAX_FAILURES = 10

Fault = Callable[[str], AbstractContextManager[None]]


@pytest.fixture(scope="module", autouse=True)
def three_nodes(lab: kind.Lab) -> None:
    lab.create("--clusters", "east,west", "--workers", "west=2", "--values", HERE / "soak/three-nodes.yaml")
    for node in nodes():
        kubectl("label", "node", node, f"topology.kubernetes.io/zone={node}")
    resources.prepare_nodes()
    set_up(PATHS)
    kubectl("drain", CONTROL_PLANE, f"--pod-selector=app.kubernetes.io/name in ({AGENT},{GATEWAY})", "--delete-emptydir-data")


def pods(namespace: str, selector: str) -> list[Json]:
    return list(json.loads(kubectl("-n", namespace, "get", "pods", "-l", selector, "-o=json"))["items"])


def ready_nodes(name: str) -> list[str]:
    def is_ready(pod: Json) -> bool:
        conditions = {it["type"]: it["status"] for it in pod["status"].get("conditions", [])}
        return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]

    return sorted(pod["spec"]["nodeName"] for pod in pods(SYSTEM, f"app.kubernetes.io/name={name}") if is_ready(pod))


def wait_spread() -> None:
    wait_for(lambda: [ready_nodes(AGENT), ready_nodes(GATEWAY)], [WORKERS, WORKERS], 240)
    wait_rolled_out()


def node_of_leader() -> str:
    wait_for(lambda: bool(leader()), True)
    return kubectl("-n", SYSTEM, "get", "pod", leader(), "-o=jsonpath={.spec.nodeName}")


def failures_by_path(results: Results) -> Counter[str]:
    return Counter(f"{it.kind} {it.path}" for it in results.failed("request", "lookup"))


def test_replicas_spread_again_after_the_maintenance_of_both_workers() -> None:
    wait_spread()
    with load(PATHS) as results:
        for worker in WORKERS:
            kubectl("uncordon", *WORKERS)
            kubectl("drain", worker, "--ignore-daemonsets", "--delete-emptydir-data")
        assert ready_nodes(GATEWAY) == [WORKERS[0]] * 2
        wait_for(lambda: f"run on the node {WORKERS[0]};" in problems().get("replicas_share_node", ""), True)

        kubectl("uncordon", *WORKERS)
        wait_spread()
    assert not results.failed("request", "lookup", "pod")
    wait_for(lambda: "replicas_share_node" in problems(), False)


def check_guarantee(fault: Fault) -> None:
    """The node has the leader and a gateway."""
    wait_spread()
    node = node_of_leader()
    [other] = set(WORKERS) - {node}

    with load(PATHS, creates_pods=False) as results, fault(node):
        started = time.time()
        wait_for(lambda: f"the pods on {node} do not" in problems().get("node_unreachable", ""), True)
        time.sleep(max(0, started + FAULT_SECONDS - time.time()))
        assert [ready_nodes(AGENT), set(ready_nodes(GATEWAY))] == [[other], {other}]
        assert node_of_leader() == other and "watches_failing" not in problems()

    seconds = [results.started + it.seconds - started for it in results.failed("request", "lookup")]
    print(f"failures from {min(seconds, default=0):.1f} to {max(seconds, default=0):.1f} s after the fault")
    failures = failures_by_path(results)
    assert not [path for path in failures if path.startswith("request") and CONTROL in path], "the machine is too busy"
    assert max(failures.values(), default=0) <= MAX_FAILURES


@pytest.mark.parametrize("fault", [node_faults.dead, node_faults.frozen, node_faults.without_pod_network])
def test_failed_node_costs_few_requests_behind_node_ports(fault: Fault) -> None:
    check_guarantee(fault)


def test_broken_link_between_two_nodes_removes_no_replica() -> None:
    wait_spread()
    with load(PATHS, creates_pods=False), node_faults.separated(*WORKERS):
        wait_for(lambda: "node_unreachable" in problems(), True)
        for _ in range(10):
            assert [ready_nodes(AGENT), ready_nodes(GATEWAY)] == [WORKERS, WORKERS]
            time.sleep(1)
    wait_for(lambda: "node_unreachable" in problems(), False)


@pytest.fixture(scope="module")
def one_address() -> Iterator[None]:
    with load_balancer() as address:
        isthmus("upgrade", WEST, "--set=gateway.service.type=LoadBalancer", "--load-balancer=public")
        wait_for(lambda: address in isthmus("clusters"), True)
        yield


@pytest.mark.usefixtures("one_address")
@pytest.mark.parametrize("fault", [node_faults.dead, node_faults.without_pod_network])
def test_failed_node_costs_few_requests_behind_a_load_balancer(fault: Fault) -> None:
    check_guarantee(fault)


def deploy_in_each_zone() -> dict[str, Caller]:
    """Returns the client of each zone. Each zone is one node, and has a server pod with its name."""
    clients = {node: Caller("west", node) for node in nodes()}
    _, service, export = resources.server("zonal", PLAIN)
    service["spec"] |= {"selector": {"service": "zonal"}, "trafficDistribution": "PreferSameZone"}
    apply(service, export)

    for node, client in clients.items():
        *namespace_and_files, client_pod = resources.client(client)
        stop_late = {"preStop": {"sleep": {"seconds": 5}}}
        server_pod, *_ = resources.server(node, PLAIN, grace_seconds=6, lifecycle=stop_late, resources=resources.CPU_SHARE)
        server_pod["spec"]["template"]["metadata"]["labels"] = {"app": node, "service": "zonal"}
        for pod in (client_pod, server_pod):
            pod["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node}
        apply(*namespace_and_files, client_pod, server_pod)

    for node in clients:
        wait_ready(node, "client")
        wait_ready(PLAIN, node)
    return clients


def zones_of(client: Caller, domain: str = "clusterset", count: int = 20) -> Counter[str]:
    """The zones that answer new connections."""
    return Counter(client.call_all([("calls.responder", host("zonal", PLAIN, domain))] * count))


def test_connections_stay_in_their_zone_while_it_has_a_pod_and_a_gateway() -> None:
    wait_spread()
    kubectl("uncordon", CONTROL_PLANE)
    clients = deploy_in_each_zone()
    wait_for(lambda: f"in the zone {CONTROL_PLANE}," in problems().get("zone_without_gateway", ""), True)

    kubectl("-n", SYSTEM, "scale", f"deployment/{GATEWAY}", "--replicas=3")
    wait_for(partial(ready_nodes, GATEWAY), nodes())
    for zone, client in clients.items():
        wait_for(partial(zones_of, client), {zone: 20})
        assert zones_of(client, count=200) == zones_of(client, "cluster", 200) == {zone: 200}

    zone, other = WORKERS
    with ExitStack() as stack:
        imported = host("zonal", PLAIN, "clusterset")
        results = [stack.enter_context(clients[name].during("load", imported, False)) for name in WORKERS]

        kubectl("-n", PLAIN, "delete", "deployment", zone, "--cascade=foreground")
        assert zones_of(clients[zone], count=50).keys() == {CONTROL_PLANE, other}
        kubectl("drain", other, f"--pod-selector=app.kubernetes.io/name={GATEWAY}", "--delete-emptydir-data")
        assert zones_of(clients[other], count=50).keys() == {CONTROL_PLANE, other}
    assert [list(result.result()) for result in results] == [["200"]] * 2
