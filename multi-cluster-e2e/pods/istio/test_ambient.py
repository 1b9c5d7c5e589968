"""Istio's guide to ambient mode, with an application in the shape of Bookinfo whose reviews v3 runs in west."""

from collections.abc import Iterator
from typing import Any

import pytest

from support.callers import Caller
from support.istio import EAST, OUTSIDER, get, stand_in, start_client, status
from support.istio_ambient import AMBIENT_MODE, allow_to_pods, allow_to_service, check_policies, enroll, from_accounts
from support.lab import Json, applied, apply, kubectl, wait_for, wait_ready
from support.resources import client, deployment, resource

LIBRARY = "library"
CLIENT = Caller(EAST, LIBRARY)
GATEWAY = "front-istio"


def service(name: str, **selector: str) -> Json:
    return resource("Service", name, LIBRARY, selector=selector, ports=[{"name": "http", "port": 9080}])


def workload(app: str, version: str) -> list[Json]:
    pods, labels = deployment(f"{app}-{version}", LIBRARY, stand_in(9080)), {"app": app, "version": version}
    pods["spec"]["selector"]["matchLabels"] = pods["spec"]["template"]["metadata"]["labels"] = labels
    pods["spec"]["template"]["spec"]["serviceAccountName"] = app
    return [resource("ServiceAccount", app, LIBRARY), pods, service(app, app=app), service(f"{app}-{version}", **labels)]


def route(name: str, parent: Json, *backends: str) -> Json:
    rule = {"backendRefs": [{"name": backend, "port": 9080} for backend in backends]}
    return resource("HTTPRoute", name, LIBRARY, parentRefs=[parent], rules=[rule])


@pytest.fixture(scope="module", autouse=True)
def library(istio_semantics: None) -> Iterator[None]:
    namespace, files, _ = client(Caller("west", LIBRARY))
    namespace["metadata"]["labels"] = AMBIENT_MODE
    # The stand-ins also call details and ratings, which have no pods.
    remote = [*workload("reviews", "v3"), service("ratings", app="ratings"), resource("ServiceExport", "reviews-v3", LIBRARY)]
    apply(namespace, files, *remote)
    start_client(CLIENT, AMBIENT_MODE)
    listener = {"name": "http", "port": 80, "protocol": "HTTP"}
    apply(
        *workload("productpage", "v1"),
        *workload("reviews", "v1"),
        service("reviews-v3", app="reviews", version="v3"),
        service("details", app="details"),
        resource("Gateway", "front", LIBRARY, gatewayClassName="istio", listeners=[listener]),
        route("front", {"name": "front"}, "productpage"),
        cluster=EAST,
    )
    for name, cluster in [("productpage-v1", EAST), ("reviews-v1", EAST), (GATEWAY, EAST), ("reviews-v3", "west")]:
        wait_ready(LIBRARY, name, cluster)
    yield
    for cluster in (EAST, "west"):
        kubectl("delete", "namespace", LIBRARY, "--wait=false", cluster=cluster)


def reviews() -> object:
    """The Deployment or the status with which reviews has answered productpage."""
    page: Any = get(OUTSIDER, f"{GATEWAY}.{LIBRARY}/productpage")
    answer = page["reviews"] if isinstance(page, dict) else page
    return answer["pod"].rsplit("-", 2)[0] if isinstance(answer, dict) else answer


def test_policies_for_pods_and_for_a_service_give_the_results_of_the_guide() -> None:
    check_policies(LIBRARY, GATEWAY, "default")


def test_waypoint_routes_to_another_cluster_after_the_policies_of_the_service() -> None:
    enroll(LIBRARY)
    parent = {"group": "", "kind": "Service", "name": "reviews", "port": 9080}
    only_waypoint = allow_to_pods("reviews", LIBRARY, from_accounts(LIBRARY, "waypoint", domain="east.lab"))
    with applied(only_waypoint), applied(allow_to_service("reviews", LIBRARY, "productpage"), cluster=EAST):
        apply(route("reviews", parent, "reviews-v1", "reviews-v3"), cluster=EAST)
        wait_for(reviews, "reviews-v3")
        wait_for(reviews, "reviews-v1")
        apply(route("reviews", parent, "reviews-v3"), cluster=EAST)
        wait_for(lambda: {reviews() for _ in range(5)}, {"reviews-v3"})
        assert status(CLIENT, "reviews:9080") == 403
