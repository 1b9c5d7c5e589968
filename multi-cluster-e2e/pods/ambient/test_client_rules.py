"""A DestinationRule for some clients has the same effect in sidecars, in node proxies and in `isthmus explain`."""

import json
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT
from support.lab import AMBIENT, MESHED, applied, host, pod_field, run, wait_for
from support.resources import resource

pytestmark = pytest.mark.usefixtures("all_pods")
SERVER = host("server", MESHED)
CLIENTS = {MESHED: LOCAL, AMBIENT: LOCAL_AMBIENT}


def uses_mtls(namespace: str) -> tuple[bool, bool]:
    """What the server sees of the client in a namespace, and what `explain` says about that client."""
    pod = f"{namespace}/{pod_field(namespace, 'client', 'metadata.name')}"
    output = run("isthmus", "explain", f"{MESHED}/server", "--pod", pod, "--context", "kind-west", "-o", "json").stdout
    explained = json.loads(output)["routes"][0]["targets"][0]["mtls"]
    return "URI=spiffe://" in json.dumps(CLIENTS[namespace].call("seen", SERVER, {})), explained is not None


@pytest.mark.parametrize(("selected", "other"), [(MESHED, AMBIENT), (AMBIENT, MESHED)])
def test_rule_disables_mtls_only_for_the_clients_that_it_selects(selected: str, other: str) -> None:
    rule = resource(
        "DestinationRule",
        "plaintext",
        selected,
        host=SERVER,
        workloadSelector={"matchLabels": {"app": "client"}},
        trafficPolicy={"tls": {"mode": "DISABLE"}},
    )
    with applied(rule):
        wait_for(partial(uses_mtls, selected), (False, False))
        assert uses_mtls(other) == (True, True)
    wait_for(partial(uses_mtls, selected), (True, True))
