"""The Services of an unchanged application fail over under their own names."""

import json
import time
from collections.abc import Callable

import pytest

from labels import shop
from labels.shop import SERVICES, SHOP
from support import cli, fake_cni
from support.callers import REMOTE, REMOTE_PLAIN
from support.components import without_servers
from support.lab import MESHED, SYSTEM, applied, clusters, host, kubectl, pod_field, run, wait_for
from support.resources import admitting, resource

RATINGS = host("ratings", SHOP)
AT_HOME = "east east east east"
PART = ("--service", f"{SHOP}/ratings", "--over=1s")


def objects_of_the_user() -> dict[str, str]:
    found = shop.items("services,pods", "-l", "app.kubernetes.io/managed-by!=isthmus")
    return {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in found}


def explain() -> str:
    return run("isthmus", "explain", f"http://{RATINGS}:8080", "--from", "east", check=False).stdout


def events(service: str) -> set[str]:
    return {event["reason"] for event in shop.items("events", f"--field-selector=involvedObject.name={service}")}


def set_ready(is_ready: bool) -> None:
    """The pod keeps answering, so the routes show when its clients have left."""
    pod = pod_field(SHOP, "east-ratings", "metadata.name", "east")
    kubectl("-n", SHOP, "exec", pod, "--", *(["rm", "-f"] if is_ready else ["touch"]), "/tmp/unready", cluster="east")


def measure_failover(meanwhile: Callable[[], object] = lambda: None) -> None:
    """Prints when west answers each client, after the only local pod has become unready."""
    with shop.load("ratings") as requests:
        meanwhile()
        set_ready(False)
        kubectl("-n", SHOP, "wait", "pod", "-l", "app=east-ratings", "--for=condition=Ready=false", cluster="east")
        unready_at = time.time()
        shop.wait_answered("ratings", "west")

    for caller, results in requests.items():
        first_remote = min(start for start, route in results if route == "west")
        print(f"{caller}: west answers {first_remote - unready_at:.2f} s after kubectl has seen the pod unready")

    with shop.load("ratings") as requests:
        set_ready(True)
        shop.wait_answered("ratings", "east")
    assert all(seen <= {"west", "east"} for seen in shop.routes(requests)), requests


@pytest.mark.usefixtures("unlabeled_shop")
def test_labels_come_and_go_without_a_trace() -> None:
    unlabel = ("isthmus.dev/export-", "isthmus.dev/cluster-local-")
    shop.label(*unlabel)
    shop.wait_answered("front", "east")
    before = objects_of_the_user()

    with shop.load(*SERVICES) as requests, REMOTE.during("hold", RATINGS) as connection:
        shop.label(*shop.LABELS)
        wait_for(shop.failover_slices, dict.fromkeys(SERVICES, 0))
        assert [len(shop.items("serviceexports", cluster=cluster)) for cluster in clusters()] == [len(SERVICES)] * 2
        wait_for(lambda: "FailoverEnabled" in events("ratings"), True)
        wait_for(lambda: "leads to the ready pods in east" in explain(), True)

        shop.label(*unlabel)
        wait_for(lambda: shop.items("serviceexports,serviceimports"), [])
        wait_for(shop.failover_slices, {})

    assert shop.routes(requests) == [{AT_HOME}] * len(shop.CLIENTS)
    assert connection.result() == "open"
    assert objects_of_the_user() == before


@pytest.mark.usefixtures("labeled_shop")
@pytest.mark.parametrize("service", SERVICES)
def test_backend_moves_to_west_and_back_without_a_failed_request(service: str) -> None:
    # A service in west calls the later services there.
    moved = " ".join("east" if index < SERVICES.index(service) else "west" for index in range(len(SERVICES)))

    with shop.load(*SERVICES) as requests:
        with shop.without_pods(service):
            shop.wait_answered(service, "west")
            shop.wait_answered(service, "west", "udp_destination")
        shop.wait_answered(service, "east")
        shop.wait_answered(service, "east", "udp_destination")

    assert shop.routes(requests) == [{AT_HOME, moved}] * len(shop.CLIENTS)
    assert {"FailedOver", "FailedBack"} <= events(service)


@pytest.mark.usefixtures("labeled_shop")
def test_unready_pod_fails_over_with_and_without_servers() -> None:
    measure_failover()
    with without_servers():
        measure_failover()


@pytest.mark.usefixtures("labeled_shop")
def test_calls_fail_at_once_without_a_pod_anywhere() -> None:
    with shop.without_pods("ratings"):
        wait_for(lambda: "has failed over" in explain(), True)

        with shop.without_pods("ratings", "west"):
            for cluster in clusters():
                wait_for(lambda: shop.failover_slices(cluster)["ratings"], 0)  # noqa: B023
            assert [REMOTE_PLAIN.call("route", RATINGS), REMOTE.call("route", RATINGS)] == ["ConnectionRefusedError", "503"]
        shop.wait_answered("ratings", "west")


@pytest.mark.usefixtures("labeled_shop")
def test_added_endpoints_respect_fences_and_scopes() -> None:
    annotate = ("-n", SHOP, "annotate", "serviceexport/ratings")
    with shop.without_pods("ratings"):
        run("isthmus", "drain", "west", *PART, "--fence", "--force")
        wait_for(lambda: REMOTE_PLAIN.call("route", RATINGS), "ConnectionRefusedError")
        run("isthmus", "undrain", "west", *PART)
        shop.wait_answered("ratings", "west")

        kubectl(*annotate, "isthmus.dev/scope=west")
        wait_for(lambda: REMOTE_PLAIN.call("route", RATINGS), "ConnectionRefusedError")
        kubectl(*annotate, "isthmus.dev/scope-")
        shop.wait_answered("ratings", "west")


@pytest.mark.usefixtures("labeled_shop")
def test_denied_client_never_reaches_a_pod_through_the_gateways() -> None:
    with applied(admitting("east-ratings", SHOP, MESHED, SYSTEM), cluster="east"), fake_cni.enforced(SHOP, "east"):
        wait_for(lambda: REMOTE_PLAIN.call("route", host("ratings", SHOP, "clusterset")), "ConnectionRefusedError")
        # The gateways forward to the pods for some seconds after the first policy.
        wait_for(lambda: REMOTE_PLAIN.call("route", RATINGS), "ConnectionRefusedError")
        time.sleep(8)

        with REMOTE_PLAIN.during("routes", RATINGS, "") as requests:
            set_ready(False)
            wait_for(lambda: REMOTE.call("route", RATINGS), "west")
            set_ready(True)
            wait_for(lambda: REMOTE.call("route", RATINGS), "east")
    assert not {"east", "west"} & {route for _, route in requests.result()}


@pytest.mark.usefixtures("labeled_shop")
def test_commands_say_what_the_label_cannot_do() -> None:
    wait_for(lambda: cli.report("drain", "east", *PART, "--dry-run").get("staying_local"), [f"{SHOP}/ratings"])

    public = resource("Service", "public", SHOP, type="NodePort", selector={"app": "east-front"}, ports=[{"port": 8080}])
    public["metadata"]["labels"] = {"isthmus.dev/cluster-local": "failover", "isthmus.dev/export": "yes"}
    with applied(public, cluster="east"):
        for cause in ("has no effect, because the Service has a node port", "is neither true nor false"):
            wait_for(lambda: cause in run("isthmus", "check", "-o", "json", check=False).stdout, True)  # noqa: B023


@pytest.mark.usefixtures("labeled_shop")
def test_backend_moves_for_good() -> None:
    pods, service = shop.manifests("details", "east")
    try:
        with shop.load(*SERVICES) as requests:
            shop.scale("details", 0)
            kubectl("-n", SHOP, "delete", "deployment/east-details", cluster="east")
            without_selector = json.dumps({"spec": {"selector": None}})
            kubectl("-n", SHOP, "patch", "service/details", "--type=merge", "--patch", without_selector, cluster="east")
            wait_for(lambda: len(shop.items("serviceexports")), len(SERVICES) - 1)
            shop.wait_answered("details", "west")
        assert shop.routes(requests) == [{AT_HOME, "east west west west"}] * len(shop.CLIENTS)
    finally:
        kubectl("apply", "-f", "-", cluster="east", stdin=json.dumps(pods) + json.dumps(service))
        shop.wait_answered("details", "east")


@pytest.mark.usefixtures("labeled_shop")
def test_large_namespace_gets_its_labels_during_a_failover() -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "e2e-large"}}
    services = [resource("Service", f"s{n}", "e2e-large", selector={"app": "none"}, ports=[{"port": 80}]) for n in range(500)]

    def count(kind: str) -> int:
        return len(kubectl("-n", "e2e-large", "get", kind, "-o", "name", cluster="east").split())

    def label() -> None:
        kubectl("label", "namespace", "e2e-large", *shop.LABELS, cluster="east")
        wait_for(lambda: count("serviceexports") > 0, True)

    with applied(namespace, cluster="east"):
        kubectl("create", "-f", "-", cluster="east", stdin="".join(map(json.dumps, services)))
        measure_failover(label)
        wait_for(lambda: count("serviceimports"), len(services), 300)
