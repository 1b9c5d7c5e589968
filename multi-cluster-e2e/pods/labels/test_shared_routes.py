"""The canary of an owner in west holds for the sidecars in east."""

import pytest

from labels import shop
from labels.shop import SHOP
from support.callers import REMOTE
from support.exporters import wait_served
from support.lab import Json, applied, host, kubectl, run, wait_for, wait_ready
from support.resources import resource

IMPORT = host("ratings", SHOP, "clusterset")


def canary() -> Json:
    """The second version of `ratings` in west."""
    pods, _ = shop.manifests("ratings", "west")
    pods["metadata"]["name"] = "canary-ratings"
    labels = {"app": "west-ratings", "version": "canary"}
    pods["spec"]["selector"]["matchLabels"] = pods["spec"]["template"]["metadata"]["labels"] = labels
    return pods


def note() -> str:
    condition = '{.status.conditions[?(@.type=="Valid")].message}'
    return kubectl("-n", SHOP, "get", "serviceexport/ratings", "-o", f"jsonpath={condition}")


@pytest.mark.usefixtures("labeled_shop")
def test_remote_sidecars_follow_the_route_of_the_owner() -> None:
    subsets = [{"name": "canary", "labels": {"version": "canary"}}, {"name": "all", "labels": {"app": "west-ratings"}}]
    split = [
        {"destination": {"host": "ratings", "subset": name}, "weight": weight} for name, weight in (("canary", 100), ("all", 0))
    ]
    rules = [
        resource("DestinationRule", "ratings", SHOP, host="ratings", subsets=subsets),
        resource("VirtualService", "ratings", SHOP, hosts=["ratings"], http=[{"route": split}]),
    ]

    with applied(canary(), *rules), shop.without_pods("ratings"):
        wait_ready(SHOP, "canary-ratings")
        wait_served([REMOTE], IMPORT, "west", "canary")
        wait_for(lambda: "do not follow VirtualService" in note(), True)
        wait_for(lambda: "do not follow VirtualService" in run("isthmus", "explain", IMPORT, "--from=east").stdout, True)

        kubectl("-n", SHOP, "label", "destinationrule/ratings", "virtualservice/ratings", "isthmus.dev/share=clusterset")
        for name in (IMPORT, host("ratings", SHOP)):
            wait_served([REMOTE], name, "canary")
        wait_for(lambda: "applies only to HTTP clients with a sidecar" in note(), True)

        local = resource(
            "VirtualService", "own", SHOP, hosts=["ratings"], http=[{"route": [{"destination": {"host": "ratings"}}]}]
        )
        with applied(local, cluster="east"):
            wait_served([REMOTE], IMPORT, "west", "canary")
