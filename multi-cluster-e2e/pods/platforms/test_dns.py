"""The agent finds out by a query whether the cluster's DNS forwards clusterset.local."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from support.cli import problems
from support.components import AGENT
from support.lab import SYSTEM, kubectl, restart, wait_for

pytestmark = pytest.mark.usefixtures("mesh")
# Answers for the zone, so the agent must not add its own block.
FOREIGN_BLOCK = "clusterset.local:53 {\n    whoami\n}\n"


def set_corefile(text: str) -> None:
    kubectl("-n", "kube-system", "patch", "configmap", "coredns", "-p", json.dumps({"data": {"Corefile": text}}))
    restart("kube-system", "coredns")


@contextmanager
def foreign_zone() -> Iterator[None]:
    corefile = kubectl("-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")
    others, marker, _ = corefile.partition("# BEGIN isthmus")
    assert marker, corefile
    try:
        set_corefile(others + FOREIGN_BLOCK)
        yield
    finally:
        set_corefile(corefile)


def test_printed_step_is_what_the_agent_adds() -> None:
    command = ("isthmus-agent", "coredns", "print", f"--dns-service={SYSTEM}/isthmus-dns")
    printed = kubectl("-n", SYSTEM, "exec", f"deployment/{AGENT}", "--", *command)
    block = printed[printed.index("clusterset.local:53") : printed.rindex("}")]
    assert block in kubectl("-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")


@pytest.mark.slow
def test_check_reports_a_zone_that_is_not_forwarded() -> None:
    assert "dns_not_forwarded" not in problems()
    with foreign_zone():
        wait_for(lambda: "dns_not_forwarded" in problems(), True, 90)
        assert "already serves clusterset.local" in problems()["dns_not_forwarded"]
    wait_for(lambda: "dns_not_forwarded" in problems(), False)
