"""kube-router enforces the NetworkPolicies of docs/operations/network-policies.md.

--policy-engine is the binary `kube-router`. It runs in the network namespace of each node, with the programs iptables and ipset of this
machine. It replaces neither the CNI nor kube-proxy.
"""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from support import neighbors
from support.callers import LOCAL, LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.cli import isthmus, problems
from support.components import AGENT, GATEWAY
from support.lab import PLAIN, STATE, SYSTEM, applied, clusters, docker, host, kubectl, node_address, nodes, restart, wait_for
from support.network_policies import deny_all, printed_policies, reaches
from support.resources import admitting


def flags(cluster: str, node: str) -> list[str]:
    config = json.loads(kubectl("config", "view", "--raw", "--minify", "-o=json", cluster=cluster))
    config["clusters"][0]["cluster"]["server"] = f"https://{node_address(cluster)}:6443"
    (STATE / f"{node}.kubeconfig").write_text(json.dumps(config))

    ranges = kubectl("get", "servicecidr/kubernetes", "-o=jsonpath={.spec.cidrs[*]}", cluster=cluster).split()
    return [
        f"--kubeconfig={STATE}/{node}.kubeconfig",
        f"--hostname-override={node}",
        f"--service-cluster-ip-range={','.join(ranges)}",
        "--enable-ipv6",
        "--enable-cni=false",
        "--run-router=false",
        "--run-service-proxy=false",
    ]


@pytest.fixture(scope="module", autouse=True)
def policy_engine(request: pytest.FixtureRequest, few_pods: None) -> Iterator[None]:
    binary = neighbors.path_in(request, "--policy-engine")
    with ExitStack() as stack:
        for cluster in clusters():
            for node in nodes(cluster):
                # Otherwise, packets between the pods of one bridge pass no filter.
                docker("exec", node, "sysctl", "net.bridge.bridge-nf-call-iptables=1", "net.bridge.bridge-nf-call-ip6tables=1")
                in_node = ("nsenter", "--net", "--target", docker("inspect", "--format={{.State.Pid}}", node).strip())
                stack.enter_context(neighbors.running(f"kube-router-{node}", *in_node, binary, *flags(cluster, node)))

        isthmus("upgrade", "--set=networkPolicy.enabled=true")
        yield


@pytest.mark.parametrize("caller", [REMOTE_PLAIN, REMOTE, REMOTE_AMBIENT], ids=str)
def test_printed_policies_are_enough_for_default_deny(caller: Caller) -> None:
    namespace = caller.namespace
    imported = host("server", namespace, "clusterset")
    other_namespace = LOCAL if namespace == PLAIN else LOCAL_PLAIN

    with ExitStack() as stack:
        for cluster in clusters():
            stack.enter_context(applied(deny_all(namespace), cluster=cluster))
        wait_for(partial(reaches, caller, imported), False)

        for cluster in clusters():
            stack.enter_context(applied(*printed_policies(namespace, cluster), cluster=cluster))
        # New pods need the agent and pass their probes.
        restart(namespace, "server")
        restart(namespace, "client", caller.cluster)
        wait_for(partial(reaches, caller, imported), True)

        assert not reaches(other_namespace, host("server", namespace))
        wait_for(partial(reaches, other_namespace, imported), False)


def test_policy_holds_under_both_names() -> None:
    with applied(admitting("server", PLAIN, SYSTEM, PLAIN)):
        for name in (host("server", PLAIN), host("server", PLAIN, "clusterset")):
            wait_for(partial(reaches, LOCAL, name), False)
            wait_for(partial(reaches, LOCAL_PLAIN, name), True)


def test_policies_of_the_chart_admit_new_agents_and_gateways() -> None:
    for name in (AGENT, GATEWAY):
        restart(SYSTEM, name)
    wait_for(partial(reaches, REMOTE_PLAIN, host("server", PLAIN, "clusterset")), True)
    assert not problems().keys() & {"node_unreachable", "watches_failing"}
