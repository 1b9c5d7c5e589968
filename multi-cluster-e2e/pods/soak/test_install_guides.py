"""The commands of the guides to installation, from empty clusters. Blocks with the language `sh` need a registry or release 0.5."""

import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest

from support import kind
from support.guides import commands
from support.lab import ENVIRONMENT, ROOT, kubectl, node_address


@pytest.fixture(scope="module", autouse=True)
def empty_clusters(lab: kind.Lab) -> None:
    lab.create("--clusters", "east,west", "--empty")


def follow(lines: Iterable[str], directory: Path) -> None:
    """The contexts have the names of their clusters."""
    (directory / "config").write_text(kubectl("config", "view", "--raw").replace(": kind-", ": "))
    environment = ENVIRONMENT | {"KUBECONFIG": f"{directory}/config", "ISTHMUS_HOME": f"{directory}/home"}
    for line in lines:
        print(f"$ {line}", flush=True)
        subprocess.run(["bash", "-o", "pipefail", "-c", line], cwd=directory, env=environment, check=True, timeout=600)


def test_guides_for_the_cli(tmp_path: Path) -> None:
    # The lab has two clusters.
    replacements = {"image.repository=registry.example/isthmus": "image.tag=kind", ".*--context south.*\n": ""}
    lines = commands("getting-started/install.md", tmp_path, replacements)
    for guide in ("operations/availability.md", "operations/monitoring.md"):
        # The lines for Prometheus need the other lab, or its operator.
        lines += [line for line in commands(guide, tmp_path, {}) if line.startswith("isthmus ")]
    for guide in ("operations/troubleshooting.md", "operations/upgrade.md"):
        lines += commands(guide, tmp_path, {})
    follow(lines, tmp_path)


def test_guide_for_helm(tmp_path: Path) -> None:
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    node = node_address("east")
    replacements = {
        r".*id: [23].*\n|,fed-[23].example:30400": "",
        "fed-1.example": node,
        "server.id=1": "server.id=1 --wait",
        "image.repository=registry.example/isthmus": "image.tag=kind,gateway.service.type=NodePort",
        "repository: registry.example/isthmus": "tag: kind",
    }
    follow(commands("operations/helm.md", tmp_path, replacements), tmp_path)


def test_guide_for_analyze(tmp_path: Path) -> None:
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/web.yaml").write_text(
        "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}"
    )
    (tmp_path / "kustomization.yaml").write_text(
        "{apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization, resources: [deploy/web.yaml]}"
    )
    follow(commands("tasks/analyze.md", tmp_path, {"kustomize build": "kubectl kustomize"}), tmp_path)
