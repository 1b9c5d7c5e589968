"""The CA of west comes from cert-manager, which renews it under load.

--cert-manager is a directory with the binary `controller` and the directory `crds` of a release of cert-manager: `cmd/controller` and
`deploy/crds` of its repository. The controller runs on this machine, with the kubeconfig of west.
"""

import json
import subprocess
from collections.abc import Iterator

import pytest

from support.certificates import create_root, issuer_of_ca, secret
from support.cli import WEST, isthmus
from support.components import AGENT
from support.lab import STATE, SYSTEM, applied, kubectl, wait_for
from support.load import load

CA = "isthmus-cluster-ca"
CERTIFICATE = ("-n", SYSTEM, "patch", "certificate", CA, "--type=merge", "--patch")


@pytest.fixture(scope="module", autouse=True)
def cert_manager(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    assert request.config.option.cert_manager, "name a directory with --cert-manager"
    request.getfixturevalue("load_pods")
    source, directory = request.config.option.cert_manager, tmp_path_factory.mktemp("cert-manager")
    kubectl("apply", "--server-side", "-f", str(source / "crds"))
    kubectl("wait", "--for=condition=Established", "crd", "--all")
    (directory / "config").write_text(kubectl("config", "view", "--raw", "--minify"))
    create_root(directory, "Root of cert-manager")
    files = {"tls.crt": (directory / "root-cert.pem").read_text(), "tls.key": (directory / "root-key.pem").read_text()}
    metadata = {"name": "root", "namespace": SYSTEM}
    root = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": files}
    issuer = {"apiVersion": "cert-manager.io/v1", "kind": "Issuer", "metadata": metadata, "spec": {"ca": {"secretName": "root"}}}
    listen = [f"--{name}-listen-address=127.0.0.1:0" for name in ("metrics", "internal-healthz")]
    with (STATE / "cert-manager.log").open("w") as log, applied(root, issuer):
        controller = subprocess.Popen(
            [source / "controller", f"--kubeconfig={directory}/config", "--leader-elect=false", *listen], stderr=log
        )
        yield
        controller.kill()
        controller.wait()


def renew(rotation_policy: str, hours: int) -> None:
    """Another lifetime makes cert-manager issue the certificate again, as a renewal does."""
    before = secret(CA, "west")["tls.crt"]
    kubectl(*CERTIFICATE, json.dumps({"spec": {"duration": f"{hours}h", "privateKey": {"rotationPolicy": rotation_policy}}}))
    wait_for(lambda: secret(CA, "west")["tls.crt"] != before, True)
    wait_for(uses_the_secret, True, 400)


def uses_the_secret() -> bool:
    return secret(AGENT, "west")["ca.pem"].splitlines()[:9] == secret(CA, "west")["tls.crt"].splitlines()[:9]


def test_cluster_changes_to_cert_manager_and_follows_its_renewals() -> None:
    with load(creates_pods=False) as results:
        isthmus("join", WEST, "--set=agent.ca.issuerRef.name=root,agent.ca.duration=24h")
        wait_for(lambda: "cert-manager" in issuer_of_ca("west"), True, 400)
        first_key = secret(AGENT, "west")["ca.key"]
        renew("Never", 48)
        assert secret(AGENT, "west")["ca.key"] == first_key
        renew("Always", 72)
        assert secret(AGENT, "west")["ca.key"] != first_key
    assert not results.failed("request", "lookup")
