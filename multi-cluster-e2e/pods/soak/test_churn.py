"""Pods, policies and certificates are replaced for half an hour, under load."""

import time
from statistics import median

import pytest

from support import resources
from support.components import CHART, GATEWAY, helm, wait_rolled_out
from support.lab import MESHED, SYSTEM, apply, docker, nodes, replace_pods
from support.load import load
from workload import HTTP

pytestmark = pytest.mark.usefixtures("load_pods")
CHURN_SECONDS = 1800


def usage() -> dict[str, tuple[int, int]]:
    """The anonymous memory in kB and the number of descriptors, for each agent and gateway in west."""
    script = """for p in $(grep -lxE 'isthmus-(agent|gateway)' /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3); do
        echo "$(cat /proc/$p/comm)/$p" $(grep RssAnon /proc/$p/status | tr -dc 0-9) $(ls /proc/$p/fd | wc -l); done"""
    rows = [(node, *line.split()) for node in nodes() for line in docker("exec", node, "sh", "-c", script).splitlines()]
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
