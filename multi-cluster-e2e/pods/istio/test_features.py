"""Istio's gateways, labels and extensions on real pods."""

import json
from collections.abc import Iterator

import pytest

from support.callers import Caller
from support.istio import EAST, INGRESS, OUTSIDER, applied_file, east, get, start_client, start_server, status
from support.lab import DEPLOY, PLAIN, applied, node_address, pod_field, replace_pods, run, wait_for, wait_ready
from support.resources import container, deployment, resource

ORCHARD = "orchard"
CLIENT = Caller(EAST, ORCHARD)
SAMPLES = DEPLOY / "kind/samples"


@pytest.fixture(scope="module", autouse=True)
def orchard(istio_semantics: None) -> Iterator[None]:
    # The agent looks for new CRDs once a minute.
    with applied_file("wasm-crd.yaml"):
        start_client(CLIENT, {"istio.io/rev": "autumn"})
        start_server("ledger", ORCHARD)
        start_server("doorman", PLAIN)
        yield
    east("delete", f"namespace/{ORCHARD}", "deployment/doorman", "service/doorman", "-n", PLAIN, "--wait=false")


def field(name: str, path: str, namespace: str = ORCHARD) -> str:
    return east("-n", namespace, "get", name, "-o", f"jsonpath={{{path}}}")


def test_revision_label_adds_sidecars() -> None:
    wait_for(lambda: status(CLIENT, "ledger:9080"), 200)
    assert "/ns/orchard/sa/default" in get(CLIENT, "ledger:9080")["headers"]["x-forwarded-client-cert"]


def test_ingress_gateway_has_the_names_and_settings_of_the_operator() -> None:
    with applied_file("ingress.yaml"):
        wait_for(lambda: status(OUTSIDER, INGRESS), 200, 120)
        assert status(CLIENT, "ledger:9080") == 403
        assert status(OUTSIDER, f"{INGRESS}/staff") == 403
        assert status(OUTSIDER, f"{INGRESS}/staff", "-H", "x-forwarded-for: 192.0.2.1") == 200
        assert status(OUTSIDER, INGRESS, "-H", "end-user: guest") == 403
        assert field("service/istio-ingressgateway", ".spec.ports[*].port", "istio-system") == "15021 80 443"
        assert status(OUTSIDER, "istio-ingressgateway-unpublished.istio-system:8085") == 200
        wait_for(lambda: "GET /staff" in east("-n", "istio-system", "logs", "deployment/istio-ingressgateway"), True)


def test_job_finds_the_health_endpoints_of_istio() -> None:
    with applied_file("job.yaml"):
        wait_for(lambda: bool(field("job/harvest", ".status.succeeded") or field("job/harvest", ".status.failed")), True)
        assert field("job/harvest", ".status.succeeded") == "1", east("-n", ORCHARD, "logs", "job/harvest", "-c", "app")


@pytest.fixture(scope="class")
def moved_gateway() -> Iterator[None]:
    """The certificate of the external server is also that of the gateway, of its client, and of their CA."""
    files = {name: OUTSIDER.exec("cat", f"/tmp/{name}") for name in ("tls.crt", "tls.key")}
    jwks = next(line for line in (SAMPLES / "tokens.yaml").read_text().splitlines() if '"keys"' in line)
    rule = {"issuer": "sample-issuer", "jwks": jwks.strip()}
    objects = [
        resource("Secret", "partners", "istio-system") | {"stringData": files | {"ca.crt": files["tls.crt"]}},
        resource(
            "RequestAuthentication",
            "staff",
            "istio-system",
            selector={"matchLabels": {"istio": "ingressgateway"}},
            jwtRules=[rule],
        ),
        deployment("scale", ORCHARD, container(command=["grpc-go", "serve", ":9090"])),
    ]
    with applied(*objects, cluster=EAST), applied_file("moved.yaml"):
        wait_for(lambda: [status(OUTSIDER, INGRESS, "-H", f"host: {name}.test") for name in ("shop", "staff")], [200, 403], 120)
        yield


@pytest.mark.usefixtures("moved_gateway")
class TestMovedGateway:
    """The tests share the pod of the gateway."""

    def test_load_balancer_finds_its_node_ports_and_port_names(self) -> None:
        node = node_address(EAST)
        assert field("service/istio-ingressgateway", ".spec.ports[*].name", "istio-system") == "status-port http2 https"
        check = f"curl -s -m 5 -o /dev/null -w '%{{http_code}}' {node}:30021/healthz/ready || true"
        wait_for(lambda: OUTSIDER.exec("sh", "-c", check), "200")
        assert status(OUTSIDER, f"{node}:30080", "-H", "host: shop.test") == 200

    def test_redirect_skips_requests_that_reached_the_load_balancer_with_tls(self) -> None:
        headers = ("-H", "host: secure.test", "-H", "x-forwarded-for: 192.0.2.1", "-H")
        assert [status(OUTSIDER, INGRESS, *headers, f"x-forwarded-proto: {name}") for name in ("http", "https")] == [301, 200]

    def test_token_of_the_login_proxy_is_accepted(self) -> None:
        token = (SAMPLES / "token.jwt").read_text().strip()
        assert get(OUTSIDER, INGRESS, "-H", "host: staff.test", "-b", f"session={token}")["headers"]["x-login-user"] == "ana"
        assert status(OUTSIDER, INGRESS, "-H", "host: staff.test", "-b", "session=expired") == 401

    def test_server_with_a_sidecar_sees_the_certificate_of_the_client(self) -> None:
        request = (OUTSIDER, f"https://{INGRESS}", "--cert", "/tmp/tls.crt", "--key", "/tmp/tls.key")
        wait_for(lambda: status(*request), 200)
        of_client, _, of_gateway = get(*request)["headers"]["x-forwarded-client-cert"].rpartition(",By=")
        assert 'Subject="CN=external"' in of_client
        assert "/sa/istio-ingressgateway-service-account" in of_gateway

    def test_external_name_is_a_destination_of_gateways_and_sidecars(self) -> None:
        assert get(OUTSIDER, f"{INGRESS}/desk", "-H", "host: shop.test")["pod"].startswith("doorman")
        wait_for(lambda: "'pod': 'doorman" in str(get(CLIENT, "ledger:9080")), True)

    def test_sidecar_translates_grpc_web(self) -> None:
        """The request is a health check with the delay `0s`, and the response is `SERVING`."""
        wait_ready(ORCHARD, "scale", EAST)
        headers = ["-Hhost: shop.test", *(f"-H{name}: application/grpc-web-text" for name in ("content-type", "accept"))]
        request = ("curl", "-s", "-m", "20", *headers, "-d", "AAAAAAQKAjBz", f"{INGRESS}/grpc.health.v1.Health/Check")
        wait_for(lambda: OUTSIDER.exec(*request)[:10], "AAAAAAIIAQ")


@pytest.mark.slow
def test_gateways_of_users_and_of_the_class_istio_serve() -> None:
    with applied_file("own-gateway.yaml"):
        wait_ready(ORCHARD, "door", EAST)
        replace_pods(ORCHARD, "door", EAST)
        wait_for(lambda: [status(OUTSIDER, f"door.orchard{path}") for path in ("/", "/staff")], [200, 403])
        assert '"--concurrency","1"' in east("-n", ORCHARD, "get", "pods", "-l", "istio=door", "-o", "jsonpath={..args}")

        wait_for(lambda: status(OUTSIDER, "gate-istio.orchard"), 200)
        assert [field("deployment/gate-istio", path) for path in (".spec.replicas", "..limits.cpu")] == ["2", "1"]
        patch = {"data": {"deployment": "spec: {template: {spec: {hostPID: true}}}"}}
        east("-n", ORCHARD, "patch", "configmap", "sizes", "-p", json.dumps(patch))
        wait_for(lambda: "hostPID" in field("gateways.gateway.networking.k8s.io/gate", ".status.conditions"), True)
        assert (status(OUTSIDER, "gate-istio.orchard"), field("deployment/gate-istio", "..hostPID")) == (200, "")


def test_egress_gateway_authorizes_identities() -> None:
    with applied_file("egress.yaml"):
        wait_for(lambda: [status(CLIENT, f"api.vendor.test/{path}") for path in ("theirs", "ours")], [403, 200], 120)
        assert get(CLIENT, "api.vendor.test/ours")["tls"]
        assert status(CLIENT, "https://api.vendor.test") == 200
        east("-n", "istio-system", "patch", "authorizationpolicy", "exit", "--type=merge", "-p", '{"spec": {"rules": []}}')
        wait_for(lambda: status(CLIENT, "https://api.vendor.test"), 0)


def test_sidecars_follow_rules_for_pods_ports_and_unknown_hosts() -> None:
    start_server("peers", ORCHARD, replicas=2, clusterIP="None")
    with applied_file("sidecars.yaml"):
        wait_for(lambda: status(CLIENT, "ledger:9081"), 429)
        assert all("x-forwarded-client-cert" in get(CLIENT, "ledger:9080")["headers"] for _ in range(3))
        assert get(CLIENT, "api.vendor.test", "-H", "host: books.vendor.test")["pod"].startswith("ledger")
        names, addresses = (pod_field(ORCHARD, "peers", path, EAST).split() for path in ("metadata.name", "status.podIP"))
        for name, address in list(zip(names, addresses, strict=True)) * 2:
            by_name, by_address = (get(CLIENT, f"{address}:9080", "-H", f"host: {host}") for host in ("peers", address))
            assert (by_name["pod"], by_name["headers"].get("x-route")) == (name, "peers")
            assert (by_address["pod"], by_address["headers"].get("x-route")) == (name, None)


def test_unsupported_kind_is_reported_everywhere() -> None:
    plugin = {"apiVersion": "extensions.istio.io/v1alpha1", "kind": "WasmPlugin", "metadata": {"name": "stamp"}, "spec": {}}
    warning = run("kubectl", "--context=kind-east", "-n", ORCHARD, "apply", "-f-", stdin=json.dumps(plugin)).stderr
    assert "WasmPlugin is not supported" in warning
    wait_for(lambda: "is not supported" in east("-n", ORCHARD, "describe", "wasmplugin/stamp"), True, 120)
    migration = run("isthmus", "migrate", "--context=kind-east", "-o", "json", check=False)
    results = {(found["kind"], found["name"]): found["result"] for found in json.loads(migration.stdout)["resources"]}
    assert (migration.returncode, results["WasmPlugin", "stamp"], results["Namespace", ORCHARD]) == (1, "unsupported", "same")
