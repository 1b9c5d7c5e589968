"""Pods, Services, exports and policies with new names come and go for 18 minutes, under load and with short-lived certificates."""

import time
from itertools import count
from statistics import median

import pytest

from support import resources
from support.callers import LOCAL, LOCAL_AMBIENT, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN
from support.components import issue_short_certificates
from support.lab import AMBIENT, MESHED, address, applied, apply, clusters, docker, host, nodes, wait_ready
from support.load import load, set_up, wait_for_all
from workload import HTTP, TCP

CHURN_SECONDS = 1080
IDLE_EXPORTS = 2
# Without pauses, the API servers and kube-proxies of the lab fall behind on two cores.
PAUSE_SECONDS = 12
# By how many kB the median of the last third may exceed that of the middle third. The logs and the history of a server are
# bounded, but do not reach their bounds in this time.
TOLERANCE_KB, SERVER_TOLERANCE_KB = 3072, 6144

Usage = dict[str, tuple[int, int]]


@pytest.fixture(scope="module", autouse=True)
def only_needed_pods(no_outdated_pods: None) -> None:
    """With the pods of earlier tests, a new workload keeps two slow cores busy for longer than a request waits."""
    resources.tear_down("demo")
    set_up()
    for caller in (LOCAL_AMBIENT, REMOTE_AMBIENT):
        apply(*resources.client(caller), cluster=caller.cluster)
        wait_ready(caller.namespace, "client", caller.cluster)


def usage() -> Usage:
    """The anonymous memory in kB and the number of descriptors, for each server, agent, gateway, node proxy and Envoy."""
    script = """for p in $(grep -lxE 'isthmus-(server|agent|gateway|node)|envoy' /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3); do
        echo "$(cat /proc/$p/comm)/$p" $(grep RssAnon /proc/$p/status | tr -dc 0-9) $(ls /proc/$p/fd | wc -l); done 2>/dev/null"""
    found: Usage = {}
    for node in (node for cluster in clusters() for node in nodes(cluster)):
        rows = [line.split() for line in docker("exec", node, "sh", "-c", script).splitlines()]
        # A process can end while it is read.
        found |= {f"{node}/{row[0]}": (int(row[1]), int(row[2])) for row in rows if len(row) == 3}
    return found


def call_new_workload(number: int) -> None:
    """Creates an exported Deployment and some more exports, calls the pod by its name and its address, and deletes all of it."""
    name, namespace = f"churn-{number}", (MESHED, AMBIENT)[number % 2]
    pods, service, export = resources.server(name, namespace, resources=resources.CPU_SHARE)
    # With all twelve ports, the updates of kube-proxy and the sidecars can starve the gateways of CPU time.
    service["spec"]["ports"] = [port for port in service["spec"]["ports"] if port["port"] in (HTTP, TCP)]
    pods["spec"]["template"]["spec"]["serviceAccountName"] = name
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": namespace}}
    rules = [{"to": [{"operation": {"ports": [str(HTTP)], "paths": [f"/{name}"]}}]}]
    policy = resources.resource("AuthorizationPolicy", name, action="DENY", rules=rules)
    idle = [
        resources.resource(kind, f"{name}-{index}", namespace, **spec)
        for index in range(IDLE_EXPORTS)
        for kind, spec in (
            ("Service", {"selector": {"app": name}, "ports": [{"name": "http", "port": HTTP}]}),
            ("ServiceExport", {}),
        )
    ]

    with applied(account, pods, service, export, policy, *idle):
        wait_ready(namespace, name)
        remote, local = [host(name, namespace, "clusterset")], [host(name, namespace), address(namespace, name)]
        wait_for_all({REMOTE: remote, REMOTE_PLAIN: remote, REMOTE_AMBIENT: remote, LOCAL: local, LOCAL_AMBIENT: local})
        time.sleep(PAUSE_SECONDS)
    time.sleep(PAUSE_SECONDS)


def test_churn_fails_no_request_and_leaks_nothing() -> None:
    issue_short_certificates(120)
    samples: list[Usage] = []
    deadline = time.monotonic() + CHURN_SECONDS
    # The new workloads test the webhook.
    with load(creates_pods=False) as results:
        for number in count():
            samples.append(usage())
            if time.monotonic() >= deadline:
                break
            call_new_workload(number)

    third = len(samples) // 3
    middle, last = samples[third : 2 * third], samples[2 * third :]
    lasting = sorted(set(middle[0]).intersection(*middle, *last))
    print(
        f"{len(samples) - 1} workloads and {(len(samples) - 1) * (IDLE_EXPORTS + 1)} exports; kB and descriptors in two thirds:"
    )

    grown = []
    for process in lasting:
        (memory, descriptors), (late_memory, late_descriptors) = (
            [median(sample[process][column] for sample in part) for column in (0, 1)] for part in (middle, last)
        )
        print(f"{process}: {memory:.0f}, {late_memory:.0f}; {descriptors:.0f}, {late_descriptors:.0f}")
        tolerance = SERVER_TOLERANCE_KB if "isthmus-server" in process else TOLERANCE_KB
        if late_memory > memory + tolerance or late_descriptors > descriptors + 10:
            grown.append(process)

    assert not results.failures
    assert not grown
    assert not [process for process in middle[0] if "/isthmus-" in process and process not in lasting], "a process has restarted"
