"""Istio's Bookinfo sample from the option --bookinfo, with stand-ins for its images and with reviews v3 in another cluster."""

import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from support.callers import Caller
from support.istio import EAST, INGRESS, OUTSIDER, configured_as_istio, east, get, stand_in, start_client, status
from support.istio_ambient import AMBIENT_MODE, allow_to_service, check_policies, enroll
from support.lab import STATE, Json, apply, kubectl, run, wait_for, wait_ready
from support.resources import resource

# A link to the directory of the option.
SAMPLE = STATE / "bookinfo"
CLUSTERS = (EAST, "west")
DEFAULT = "default"
# The sidecars trust the stand-in for external hosts.
TRUST = {
    "sidecar.istio.io/userVolume": '{"trust": {"configMap": {"name": "trust"}}}',
    "sidecar.istio.io/userVolumeMount": '{"trust": {"mountPath": "/etc/ssl/certs"}}',
}


def use(*files: str) -> None:
    """Applies files of the sample as they are."""
    for cluster in CLUSTERS:
        kubectl("apply", *(f"--filename={SAMPLE}/networking/{name}.yaml" for name in files), cluster=cluster)


def everywhere(*resources: Json) -> None:
    for cluster in CLUSTERS:
        apply(*resources, cluster=cluster)


@pytest.fixture(scope="module", autouse=True)
def application(request: pytest.FixtureRequest) -> Iterator[None]:
    assert request.config.option.bookinfo, "name the directory samples/bookinfo of Istio's repository with --bookinfo"
    request.getfixturevalue("workload_image")
    run("ln", "-sfn", request.config.option.bookinfo, SAMPLE)
    start_client(OUTSIDER, {})
    with configured_as_istio(*CLUSTERS):
        deploy({"istio-injection": "enabled"}, "bookinfo-details-v2")
        east("apply", "-f", f"{SAMPLE}/networking/bookinfo-gateway.yaml")
        yield


def deploy(labels: dict[str, str], addition: str) -> None:
    for cluster in CLUSTERS:
        start_client(Caller(cluster, DEFAULT), labels)
    everywhere(resource("ConfigMap", "trust", DEFAULT) | {"data": {"ca-certificates.crt": OUTSIDER.exec("cat", "/tmp/tls.crt")}})
    files = (f"--filename={SAMPLE}/platform/kube/{name}.yaml" for name in ("bookinfo", addition))
    objects = list(map(json.loads, east("create", "--dry-run=client", "-o", 'jsonpath={@}{"\\n"}', *files).splitlines()))
    everywhere(*(found for found in objects if found["kind"] != "Deployment"))
    apply(resource("ServiceExport", "ratings", DEFAULT), cluster=EAST)
    apply(resource("ServiceExport", "reviews", DEFAULT), cluster="west")
    for pods in (found for found in objects if found["kind"] == "Deployment"):
        name, template = pods["metadata"]["name"], pods["spec"]["template"]
        template["metadata"].setdefault("annotations", {}).update(TRUST)
        template["spec"] |= {"containers": [stand_in(9080)], "volumes": [{"name": "workload", "configMap": {"name": "workload"}}]}
        cluster = "west" if name == "reviews-v3" else EAST
        apply(pods, cluster=cluster)
        wait_ready(DEFAULT, name, cluster)


@pytest.fixture(autouse=True)
def all_v1() -> Iterator[None]:
    use("destination-rule-all-mtls", "virtual-service-all-v1")
    wait_for(page, "details-v1 reviews-v1", 120)
    yield
    for cluster in CLUSTERS:
        kubectl("delete", "authorizationpolicies,serviceentries,httproutes", "--all", cluster=cluster)


def versions(response: Any) -> list[str]:
    """The Deployments or statuses that have answered, depth first."""
    if not isinstance(response, dict):
        return [str(response)]
    own = "external with TLS" if response["tls"] else response["pod"].rsplit("-", 2)[0]
    parts = (response[name] for name in ("details", "books", "reviews", "ratings") if name in response)
    return [own, *(version for part in parts for version in versions(part))]


def page(user: str = "ana", gateway: str = INGRESS) -> str:
    response = get(OUTSIDER, f"{gateway}/productpage", "-H", f"end-user: {user}")
    return " ".join(versions(response)).removeprefix("productpage-v1 ")


def test_ingress_serves_only_the_listed_paths() -> None:
    assert [status(OUTSIDER, f"{INGRESS}{path}") for path in ("/api/v1/products/1", "/admin")] == [200, 404]


def test_one_user_gets_another_version_and_faults() -> None:
    for name, expected in [
        ("reviews-test-v2", "reviews-v2 ratings-v1"),
        ("ratings-test-delay", "TimeoutError"),
        ("ratings-test-abort", "reviews-v2 500"),
    ]:
        use(f"virtual-service-{name}")
        wait_for(lambda: page("jason"), f"details-v1 {expected}")
        assert page() == "details-v1 reviews-v1"


def test_traffic_shifts_to_the_other_cluster() -> None:
    v1, v3 = "details-v1 reviews-v1", "details-v1 reviews-v3 ratings-v1"
    use("virtual-service-reviews-50-v3")
    wait_for(page, v3)
    pages = Counter(page() for _ in range(60))
    assert set(pages) == {v1, v3} and min(pages.values()) >= 12, pages
    use("virtual-service-reviews-v3")
    wait_for(lambda: {page() for _ in range(15)}, {v3})


def test_sidecar_originates_tls_to_the_external_host() -> None:
    use("egress-rule-google-apis", "virtual-service-details-v2")
    wait_for(page, "details-v2 external with TLS reviews-v1")


def test_authorization_opens_one_service_after_the_other() -> None:
    """The policies of Istio's task for HTTP traffic, which are not in the sample."""
    use("virtual-service-reviews-v3")
    everywhere(resource("AuthorizationPolicy", "allow-nothing", DEFAULT) | {"spec": {}})
    wait_for(page, "403")
    for app, client, expected in [
        ("productpage", None, "403 403"),
        ("details", "productpage", "details-v1 403"),
        ("reviews", "productpage", "details-v1 reviews-v3 403"),
        ("ratings", "reviews", "details-v1 reviews-v3 ratings-v1"),
    ]:
        rule: Json = {"to": [{"operation": {"methods": ["GET"]}}]}
        if client:
            rule["from"] = [{"source": {"principals": [f"cluster.local/ns/default/sa/bookinfo-{client}"]}}]
        spec: Json = {"selector": {"matchLabels": {"app": app}}, "action": "ALLOW", "rules": [rule]}
        everywhere(resource("AuthorizationPolicy", f"{app}-viewer", DEFAULT, **spec))
        wait_for(page, expected)
    assert status(Caller(EAST, DEFAULT), "reviews:9080") == 403


def test_gateway_api_serves_the_page() -> None:
    east("apply", "-f", f"{SAMPLE}/gateway-api/bookinfo-gateway.yaml")
    wait_for(lambda: page(gateway="bookinfo-gateway-istio.default"), "details-v1 reviews-v1", 120)


def test_local_name_fails_over_when_the_local_pods_end() -> None:
    east("delete", "virtualservice", "reviews")
    wait_for(lambda: {page().split()[1] for _ in range(10)}, {"reviews-v1", "reviews-v2"})
    east("delete", "deployment", "reviews-v1", "reviews-v2")
    wait_for(lambda: {page() for _ in range(10)}, {"details-v1 reviews-v3 ratings-v1"})


class TestAmbient:
    """Istio's guide to ambient mode. It replaces the pods with sidecars, so it comes last."""

    GATEWAY = "bookinfo-gateway-istio"

    @pytest.fixture(scope="class", autouse=True)
    def ambient_pods(self, application: None) -> None:
        kinds = "gateways.gateway.networking.k8s.io,virtualservices,destinationrules,deployments"
        for cluster in CLUSTERS:
            kubectl("delete", kinds, "--all", "--cascade=foreground", cluster=cluster)
        deploy(AMBIENT_MODE, "bookinfo-versions")
        apply(resource("ServiceExport", "reviews-v3", DEFAULT), cluster="west")
        east("apply", "-f", f"{SAMPLE}/gateway-api/bookinfo-gateway.yaml")
        wait_for(lambda: self.page().split()[0], "details-v1", 120)

    @pytest.fixture(autouse=True)
    def all_v1(self) -> None:
        """Replaces the fixture for sidecars. Each test continues with the resources of the previous one."""

    def page(self) -> str:
        return page(gateway=f"{self.GATEWAY}.{DEFAULT}")

    def route(self, name: str) -> None:
        for cluster in CLUSTERS:
            kubectl("apply", "-f", f"{SAMPLE}/gateway-api/route-{name}.yaml", cluster=cluster)

    def test_policies_give_the_results_of_the_guide(self) -> None:
        check_policies(DEFAULT, self.GATEWAY, "default")

    def test_waypoint_splits_the_traffic(self) -> None:
        for cluster in CLUSTERS:
            enroll(DEFAULT, cluster)
        v1, v2 = "details-v1 reviews-v1", "details-v1 reviews-v2 ratings-v1"
        self.route("reviews-v1")
        wait_for(lambda: {self.page() for _ in range(15)}, {v1})
        self.route("reviews-90-10")
        wait_for(self.page, v2, 120)
        pages = Counter(self.page() for _ in range(60))
        assert set(pages) <= {v1, v2} and pages[v1] >= 42, pages

    def test_waypoint_of_the_other_cluster_sees_the_real_client(self) -> None:
        v3 = "details-v1 reviews-v3 ratings-v1"
        self.route("reviews-v3")
        everywhere(allow_to_service("reviews", DEFAULT, "bookinfo-productpage"))
        wait_for(lambda: [status(Caller(cluster, DEFAULT), "reviews:9080") for cluster in CLUSTERS], [403, 403])
        wait_for(lambda: {self.page() for _ in range(15)}, {v3})
        apply(allow_to_service("reviews", DEFAULT, "default"), cluster="west")
        wait_for(self.page, "details-v1 403")
