"""cert-manager holds the clusterset CA, as in docs/operations/gitops.md. See test_cert_manager.py for --cert-manager."""

import re
import shutil
from functools import partial
from pathlib import Path

import pytest
import yaml

from support import gitops, kind, neighbors
from support.certificates import create_root, secret
from support.cli import WEST
from support.gitops import Repository
from support.lab import DEPLOY, ROOT, STATE, SYSTEM, Json, apply, kubectl, run, wait_for, wait_ready

ISSUER = {"kind": "Issuer", "name": "clusterset"}


def create_repository(directory: Path) -> Repository:
    """Its credentials name the root in `directory`, which has no SPIFFE ID. Its secret store has no key of a CA."""
    path = Repository.create(directory, ["east", "west"], servers=["east"]).path
    repository = Repository(path, directory / "credentials")
    repository.commit("values/servers.yaml", {"server": {"ca": {"issuerRef": ISSUER}}})

    home = directory / "home-with-root"
    (home / "ca").mkdir(parents=True)
    shutil.copy(directory / "root-cert.pem", home / "ca/ca.pem")
    for cluster in ("east", "west"):
        written = run("isthmus", f"--home={home}", "gitops", "secrets", f"--cluster={cluster}", f"--secrets={repository.secrets}")
        [hashed] = re.findall(r"[0-9a-f]{64}", written.stdout)
        repository.declare({cluster: {"credentialSha256": hashed}})
    return repository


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
    create_root(tmp_path, "Root of the company")
    repository = create_repository(tmp_path)
    identity = tmp_path / "operator"

    def isthmus(*arguments: str) -> str:
        """This operator has neither the key of the CA nor the recovery key."""
        return run("isthmus", f"--home={tmp_path}/home", f"--identity={identity}", *arguments).stdout

    with neighbors.cert_manager(source, "west"):
        with neighbors.cert_manager(source, "east"):
            for cluster in ("east", "west"):
                repository.deliver_secrets(cluster)
                apply(*neighbors.ca_issuer("clusterset", tmp_path / "root-cert.pem", tmp_path / "root-key.pem"), cluster=cluster)
                repository.sync(cluster)
            for cluster in ("east", "west"):
                wait_ready(SYSTEM, "isthmus-gateway", cluster)
                gitops.deploy(cluster)
            wait_for(partial(gitops.is_reached, "west"), True)

        save_identity(identity)
        run(DEPLOY / "setup/kind-cluster.sh", "down", "east", "1", STATE / "config")

        recover = ("recover", WEST, f"--values={repository.path}/values/servers.yaml")
        repository.commit_printed(isthmus(*recover, "--dry-run"))
        repository.sync("west")
        assert "The new federation server runs" in isthmus(*recover)
        assert "west.demo" in isthmus("services")
