"""A failover gives no client more access than it had. The lab's CNI enforces no policies, so each denial is that of Isthmus."""

import pytest

from labels import shop
from labels.shop import CLIENTS, SHOP
from support.callers import REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.cli import problems
from support.components import AGENT
from support.lab import SYSTEM, applied, apply, host, restart, wait_for
from support.resources import admitting, resource

pytestmark = pytest.mark.usefixtures("labeled_shop")
NAMES = [host("ratings", SHOP), host("ratings", SHOP, "clusterset")]


def wait_failing_over(*expected: Caller) -> None:
    """Waits until west answers exactly these clients, under both names."""

    def answered(name: str) -> list[Caller]:
        return [caller for caller in CLIENTS if caller.call("route", name) == "west"]

    for name in NAMES:
        wait_for(lambda: answered(name), list(expected))  # noqa: B023


def test_only_the_clients_of_a_network_policy_fail_over() -> None:
    with applied(admitting("east-ratings", SHOP, REMOTE_PLAIN.namespace), cluster="east"), shop.without_pods("ratings"):
        wait_failing_over(REMOTE_PLAIN)
        wait_for(lambda: REMOTE_PLAIN.call("udp_destination", NAMES[0]), "west")

        apply(admitting("east-ratings", SHOP, REMOTE.namespace, REMOTE_AMBIENT.namespace), cluster="east")
        wait_failing_over(REMOTE, REMOTE_AMBIENT)
        assert REMOTE_PLAIN.call("udp_destination", NAMES[0]) != "west"
    shop.wait_answered("ratings", "east")


def test_new_policy_closes_a_connection_to_another_cluster() -> None:
    with shop.without_pods("ratings"):
        wait_failing_over(*CLIENTS)
        with (
            REMOTE_PLAIN.during("hold", NAMES[0]) as connection,
            applied(admitting("east-ratings", SHOP, REMOTE.namespace), cluster="east"),
        ):
            wait_failing_over(REMOTE)
        assert connection.result() != "open"
    shop.wait_answered("ratings", "east")


def test_new_agents_know_the_labels_of_the_last_pods() -> None:
    """Without these labels, they would have to assume that the policy selects the pods."""
    of_other_pods = resource("NetworkPolicy", "other", SHOP, podSelector={"matchLabels": {"tier": "other"}})
    with applied(of_other_pods, cluster="east"), shop.without_pods("ratings"):
        wait_failing_over(*CLIENTS)
        restart(SYSTEM, AGENT, "east")
        wait_failing_over(*CLIENTS)
    shop.wait_answered("ratings", "east")


def test_check_names_an_http_condition_before_the_failover() -> None:
    rule = {"to": [{"operation": {"methods": ["GET"]}}]}
    policy = resource("AuthorizationPolicy", "get", SHOP, selector={"matchLabels": {"app": "east-ratings"}}, rules=[rule])
    with applied(policy, cluster="east"):
        wait_for(lambda: f"AuthorizationPolicy {SHOP}/get" in problems().get("failover_restricted", ""), True)
        with shop.without_pods("ratings"):
            wait_failing_over()
    shop.wait_answered("ratings", "east")
