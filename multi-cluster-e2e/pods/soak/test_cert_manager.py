"""The CA of west comes from cert-manager, which renews it under load.

--cert-manager is a directory with the binary `controller` and the directory `crds` of a release of cert-manager: `cmd/controller` and
`deploy/crds` of its repository. The controller runs on this machine, with the kubeconfig of west.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from support import neighbors
from support.certificates import create_root, issuer_of_ca, secret
from support.cli import WEST, isthmus, problems, report
from support.components import AGENT
from support.lab import SYSTEM, applied, kubectl, wait_for
from support.load import load

CA = "isthmus-cluster-ca"
CERTIFICATE = ("-n", SYSTEM, "patch", "certificate", CA, "--type=merge", "--patch")


@pytest.fixture(scope="module")
def source(request: pytest.FixtureRequest, load_pods: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The cluster has the CRDs and the Issuer `root`."""
    source = neighbors.path_in(request, "--cert-manager")
    directory = tmp_path_factory.mktemp("cert-manager")
    create_root(directory, "Root of cert-manager")

    kubectl("apply", "--server-side", "-f", str(source / "crds"))
    kubectl("wait", "--for=condition=Established", "crd", "--all")
    with applied(*neighbors.ca_issuer("root", directory / "root-cert.pem", directory / "root-key.pem")):
        yield source


def renew(rotation_policy: str, hours: int) -> None:
    """Another lifetime makes cert-manager issue the certificate again, as a renewal does."""
    before = secret(CA, "west")["tls.crt"]
    kubectl(*CERTIFICATE, json.dumps({"spec": {"duration": f"{hours}h", "privateKey": {"rotationPolicy": rotation_policy}}}))
    wait_for(lambda: secret(CA, "west")["tls.crt"] != before, True)
    wait_for(uses_the_secret, True, 400)


def uses_the_secret() -> bool:
    return secret(AGENT, "west")["ca.pem"].splitlines()[:9] == secret(CA, "west")["tls.crt"].splitlines()[:9]


def test_cluster_changes_to_cert_manager_and_follows_its_renewals(source: Path) -> None:
    with neighbors.cert_manager(source, "west"), load(creates_pods=False) as results:
        isthmus("join", WEST, "--set=agent.ca.issuerRef.name=root,agent.ca.duration=24h")
        wait_for(lambda: "cert-manager" in issuer_of_ca("west"), True, 400)
        first_key = secret(AGENT, "west")["ca.key"]
        renew("Never", 48)
        assert secret(AGENT, "west")["ca.key"] == first_key
        renew("Always", 72)
        assert secret(AGENT, "west")["ca.key"] != first_key
    assert not results.failed("request", "lookup")


def name_constraints() -> list[str | None]:
    [west] = (domain for domain in report("trust", "status")["domains"] if domain["clusters"] == ["west"])
    return [ca["name_constraints"] for ca in west["authorities"] if "name_constraints" in ca]


def test_check_reports_an_issuer_that_drops_the_name_constraints(source: Path) -> None:
    wait_for(lambda: "cluster.local" in str(name_constraints()), True)
    assert "name_constraints_missing" not in problems()

    with neighbors.cert_manager(source, "west", "--feature-gates=NameConstraints=false"):
        renew("Never", 96)
    wait_for(lambda: "name_constraints_missing" in problems(), True)
    assert name_constraints() == ["none"]
