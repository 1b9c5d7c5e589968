"""The failures of an agent are problems of `isthmus check` while they last."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from support.cli import problems
from support.components import AGENT, GATEWAY
from support.lab import PLAIN, SYSTEM, Json, kubectl, replace_pods, wait_for
from support.resources import wait_reachable

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("sidecar_pods")]


@contextmanager
def patched(name: str, change: Json, original: Json) -> Iterator[None]:
    command = ("-n", SYSTEM, "patch", name, "--type=merge", "--field-manager=helm", "--patch")
    kubectl(*command, json.dumps(change))
    try:
        yield
    finally:
        kubectl(*command, json.dumps(original))


def test_missing_permission_to_read() -> None:
    rules = json.loads(kubectl("get", "clusterrole", AGENT, "-o", "jsonpath={.rules}"))
    fewer = [rule for rule in rules if "networkpolicies" not in rule["resources"]]
    with patched(f"clusterrole/{AGENT}", {"rules": fewer}, {"rules": rules}):
        # An open watch is not authorized again.
        replace_pods(SYSTEM, AGENT)
        wait_for(lambda: "networkpolicies" in problems().get("watches_failing", ""), True)
    wait_for(lambda: "watches_failing" in problems(), False)


def test_load_balancer_without_an_address() -> None:
    with patched(f"service/{GATEWAY}", {"spec": {"type": "LoadBalancer"}}, {"spec": {"type": "NodePort"}}):
        wait_for(lambda: "no address from its load balancer" in problems().get("exports_unavailable", ""), True)
    wait_for(lambda: "exports_unavailable" in problems(), False)
    wait_reachable("server", PLAIN)
