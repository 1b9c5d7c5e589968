"""Neither the CA of east nor a client without a certificate gets the access of a workload of west."""

from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from support.callers import LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.certificates import secret
from support.components import AGENT, GATEWAY
from support.lab import AMBIENT, MESHED, PLAIN, SYSTEM, WAYPOINT, address, applied, host, kubectl, run, wait_for
from support.resources import TARGET, container, deployment, resource
from workload import GREETING, HTTP
from workload.tls_servers import FIRST_PORT

ALLOWED, OF_EAST = "spiffe://west.lab/ns/shop/sa/web", "spiffe://east.lab/ns/x/sa/x"
# The cluster whose CA signs, and the names in the certificate.
CERTIFICATES = {
    "allowed": ("west", f"URI:{ALLOWED}"),
    "two local URIs": ("west", f"URI:{ALLOWED},URI:{ALLOWED}2"),
    "of east": ("east", f"URI:{OF_EAST}"),
    "only URI": ("east", f"URI:{ALLOWED}"),
    "first URI": ("east", f"URI:{ALLOWED},URI:{OF_EAST}"),
    "second URI": ("east", f"URI:{OF_EAST},URI:{ALLOWED}"),
    "DNS name": ("east", f"URI:{OF_EAST},DNS:{ALLOWED}"),
}
EXTENSIONS = "basicConstraints=critical,CA:FALSE\nkeyUsage=critical,digitalSignature\nextendedKeyUsage=serverAuth,clientAuth"
GATEWAY_PORT, WAYPOINT_PORT = 15443, 15008


class Listener(NamedTuple):
    host: str
    port: int
    server_name: str
    is_http: bool


def sign(directory: Path, ca: dict[str, str], names: str) -> str:
    """Returns the key and the certificate."""
    for name in ("ca.pem", "ca.key"):
        (directory / name).write_text(ca[name])
    (directory / "extensions").write_text(f"{EXTENSIONS}\nsubjectAltName={names}\n")

    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", directory / "key")
    request = run("openssl", "req", "-new", "-subj", "/O=test", *key).stdout
    issuer = ("-CA", directory / "ca.pem", "-CAkey", directory / "ca.key", "-set_serial", "4711")
    certificate = run("openssl", "x509", "-req", "-days", "1", "-extfile", directory / "extensions", *issuer, stdin=request)
    return (directory / "key").read_text() + certificate.stdout


@pytest.fixture(scope="module")
def certificates(mesh: None, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    directory = tmp_path_factory.mktemp("certificates")
    cas = {cluster: secret(AGENT, cluster) for cluster in ("east", "west")}
    return {name: sign(directory, cas[signer], names) for name, (signer, names) in CERTIFICATES.items()}


def server_name(namespace: str, port: int, domain: str = "clusterset") -> str:
    return f"outbound_.{port}_._.{host('server', namespace, domain)}"


def wait_answered(listeners: list[Listener], certificates: dict[str, str], expected: set[str]) -> None:
    cells = [(listener, name) for listener in listeners for name in certificates]
    calls = [("certificates.is_answered", *listener, certificates[name]) for listener, name in cells]

    def wrong() -> list[Any]:
        results = zip(cells, LOCAL_PLAIN.call_all(calls, 0.05), strict=True)
        return [(listener, name, seen) for (listener, name), seen in results if seen != (name in expected)]

    wait_for(wrong, [], seconds=30)


def check_certificates(namespace: str, certificates: dict[str, str]) -> None:
    listeners = [
        Listener(host(GATEWAY, SYSTEM), GATEWAY_PORT, server_name(namespace, port), port == HTTP) for port in (HTTP, GREETING)
    ]
    # A DNS name is valid, but names no identity.
    wait_answered(listeners, certificates, {"allowed", "of east", "DNS name"})

    rule = {"from": [{"source": {"principals": ["cluster.local/ns/shop/sa/web"]}}]}
    with applied(resource("AuthorizationPolicy", "web", namespace, selector={"matchLabels": TARGET}, rules=[rule])):
        wait_answered(listeners, certificates, {"allowed"})


@pytest.mark.smoke
@pytest.mark.usefixtures("sidecar_pods")
def test_second_name_gives_no_identity_at_a_sidecar(certificates: dict[str, str]) -> None:
    check_certificates(MESHED, certificates)


@pytest.mark.usefixtures("all_pods")
@pytest.mark.parametrize("namespace", [AMBIENT, WAYPOINT])
def test_second_name_gives_no_identity_at_an_ambient_pod(namespace: str, certificates: dict[str, str]) -> None:
    check_certificates(namespace, certificates)


@pytest.mark.usefixtures("all_pods")
def test_waypoint_routes_only_for_local_identities(certificates: dict[str, str]) -> None:
    selector = "gateway.networking.k8s.io/gateway-name=waypoint"
    waypoint = kubectl("-n", WAYPOINT, "get", "pods", "-l", selector, "-o", "jsonpath={.items[0].status.podIP}")
    wait_answered([Listener(waypoint, WAYPOINT_PORT, server_name(WAYPOINT, HTTP, "cluster"), True)], certificates, {"allowed"})


@pytest.mark.usefixtures("all_pods")
@pytest.mark.parametrize("namespace", [MESHED, AMBIENT])
def test_gateway_forwards_no_client_to_the_plaintext_path(namespace: str) -> None:
    name = server_name(namespace, GREETING)
    cases = [
        # Control: the pod accepts plaintext from its own cluster.
        (address(namespace, "server"), GREETING, name, "excess"),
        (host(GATEWAY, SYSTEM), GATEWAY_PORT, name, "excess"),
        (host(GATEWAY, SYSTEM), GATEWAY_PORT, name.upper(), ""),
    ]
    calls = [("certificates.is_greeted_after_hello", *case) for case in cases]
    wait_for(lambda: LOCAL_PLAIN.call_all(calls), [True, False, False], seconds=30)


@pytest.mark.usefixtures("all_pods")
def test_second_name_gives_no_identity_to_a_server(certificates: dict[str, str]) -> None:
    # Envoy accepts further names from the CA of the trust domain that it calls.
    ports = dict(enumerate((name for name in certificates if name != "two local URIs"), FIRST_PORT))
    command = ["python3", "-m", "workload.tls_servers", *(certificates[name] for name in ports.values())]
    pods = deployment("forged", PLAIN, container(command=command))
    service = resource(
        "Service", "forged", PLAIN, selector={"app": "forged"}, ports=[{"name": f"http-{port}", "port": port} for port in ports]
    )
    export = resource("ServiceExport", "forged", PLAIN)
    export["metadata"]["annotations"] = {"isthmus.dev/mtls": "EndToEnd", "isthmus.dev/identities": ALLOWED}

    def accepted_by(caller: Caller) -> list[str]:
        texts = caller.call_all([("calls.text", host("forged", PLAIN, "clusterset"), port, "/") for port in ports])
        return [name for name, text in zip(ports.values(), texts, strict=True) if text == "hello"]

    with applied(pods, service, export):
        for caller in (REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN):
            wait_for(partial(accepted_by, caller), ["allowed"])

        # Control: each port serves a client that verifies nothing.
        pod = address(PLAIN, "forged")
        calls = [("certificates.is_answered", pod, port, "forged", True, certificates["allowed"]) for port in ports]
        assert LOCAL_PLAIN.call_all(calls) == [True] * len(ports)
