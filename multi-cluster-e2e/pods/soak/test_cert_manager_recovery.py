"""cert-manager holds the clusterset CA, as in docs/operations/gitops.md. See test_cert_manager.py for --cert-manager."""

import re
from functools import partial
from pathlib import Path

import pytest
import yaml

from support import gitops, kind, neighbors
from support.certificates import secret
from support.cli import WEST
from support.gitops import Repository
from support.lab import DEPLOY, ROOT, STATE, SYSTEM, Json, apply, kubectl, run, wait_for, wait_ready

ISSUER = {"kind": "Issuer", "name": "clusterset"}


def operator_certificate() -> Json:
    guide = (ROOT / "docs/operations/gitops.md").read_text()
    [printed] = re.findall(r"```yaml\n(apiVersion: cert-manager.*?)```", guide, re.DOTALL)
    certificate = dict(yaml.safe_load(printed.replace("spiffe://prod", "spiffe://lab")))
    certificate["spec"]["issuerRef"] = ISSUER
    return certificate


def save_identity(directory: Path) -> None:
    apply(operator_certificate())
    kubectl("-n", SYSTEM, "wait", "--for=condition=Ready", "certificate/operator")
    files = secret("operator", "west")

    directory.mkdir()
    for key, name in {"tls.crt": "cert.pem", "tls.key": "key.pem", "ca.crt": "ca.pem"}.items():
        (directory / name).write_text(files[key])


def test_operator_recovers_the_servers_with_only_a_certificate(
    request: pytest.FixtureRequest, lab: kind.Lab, tmp_path: Path
) -> None:
    source = neighbors.path_in(request, "--cert-manager")
    lab.create("--clusters", "east,west", "--empty")
    repository = Repository.create(tmp_path, ["east", "west"], servers=["east"])
    repository.commit("values/servers.yaml", {"server": {"ca": {"issuerRef": ISSUER}}})
    identity = tmp_path / "operator"

    def isthmus(*arguments: str) -> str:
        """This operator has neither the key of the CA nor the recovery key."""
        return run("isthmus", f"--home={tmp_path}/home", f"--identity={identity}", *arguments).stdout

    with neighbors.cert_manager(source, "west"):
        with neighbors.cert_manager(source, "east"):
            for cluster in ("east", "west"):
                repository.deliver_secrets(cluster)
                kubectl(
                    "-n",
                    SYSTEM,
                    "delete",
                    "secret",
                    "isthmus-clusterset-ca",
                    "isthmus-recovery",
                    "--ignore-not-found",
                    cluster=cluster,
                )
                apply(*neighbors.ca_issuer("clusterset", STATE / "ca/ca.pem", STATE / "ca/ca-key.pem"), cluster=cluster)
                repository.sync(cluster)
            for cluster in ("east", "west"):
                wait_ready(SYSTEM, "isthmus-gateway", cluster)
                gitops.deploy(cluster)
            wait_for(partial(gitops.is_reached, "west"), True)

        save_identity(identity)
        run(DEPLOY / "setup/kind-cluster.sh", "down", "east", "1", STATE / "config")

        recover = ("recover", WEST, f"--values={repository.path}/values/servers.yaml")
        repository.commit_printed(isthmus(*recover))
        repository.sync("west")
        assert "The new federation server runs" in isthmus(*recover)
        assert "demo/west" in isthmus("services")
