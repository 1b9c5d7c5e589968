"""Runs the commands that the guides print, from empty clusters. Blocks with the language `sh` need a registry or release 0.1."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest

from cli import CLI
from lab import ENVIRONMENT, HERE, kubectl

ROOT = HERE.parents[1]


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    pass


def commands(guide: str, directory: Path, replacements: dict[str, str]) -> list[str]:
    """Also writes the files that the guide prints."""
    text = (ROOT / "docs/guides" / guide).read_text()
    for example, replacement in replacements.items():
        text = re.sub(example, replacement, text)
    found = []
    for language, block in re.findall(r"^```(\w*)\n(.*?)^```", text, re.DOTALL | re.MULTILINE):
        if language == "yaml" and block.startswith("# "):
            (directory / block.split()[1]).write_text(block)
        elif not language:
            found += block.replace("\\\n", " ").splitlines()
    assert found, guide
    return found


def follow(lines: Iterable[str], directory: Path) -> None:
    """The contexts have the names of their clusters."""
    (directory / "config").write_text(kubectl("config", "view", "--raw").replace(": kind-", ": "))
    path = f"{CLI.parent}:{ENVIRONMENT['PATH']}"
    environment = ENVIRONMENT | {"KUBECONFIG": f"{directory}/config", "ISTHMUS_HOME": f"{directory}/home", "PATH": path}
    for line in lines:
        print(f"$ {line}", flush=True)
        subprocess.run(["bash", "-o", "pipefail", "-c", line], cwd=directory, env=environment, check=True, timeout=600)


def test_guides_for_the_cli(tmp_path: Path) -> None:
    # The lab has two clusters.
    replacements = {"image.repository=registry.example/isthmus": "image.tag=kind", ".*--context south.*\n": ""}
    lines = commands("kubernetes.md", tmp_path, replacements)
    others = [line for guide in ("availability.md", "monitoring.md") for line in commands(guide, tmp_path, {})]
    # The lines for Prometheus need the other lab, or its operator.
    running = lines.index("isthmus upgrade")
    follow([*lines[:running], *(line for line in others if line.startswith("isthmus ")), *lines[running:]], tmp_path)


def test_guide_for_helm(tmp_path: Path) -> None:
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    node = kubectl("get", "nodes", "-o", "jsonpath={..addresses[0].address}", cluster="east")
    replacements = {
        r".*id: [23].*\n|,fed-[23].example:30400": "",
        "fed-1.example": node,
        "server.id=1": "server.id=1 --wait",
        "image.repository=registry.example/isthmus": "image.tag=kind,gateway.service.type=NodePort",
        "repository: registry.example/isthmus": "tag: kind",
    }
    follow(commands("helm.md", tmp_path, replacements), tmp_path)


def test_guide_for_analyze(tmp_path: Path) -> None:
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/web.yaml").write_text(
        "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}"
    )
    (tmp_path / "kustomization.yaml").write_text(
        "{apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization, resources: [deploy/web.yaml]}"
    )
    follow(commands("analyze.md", tmp_path, {"kustomize build": "kubectl kustomize"}), tmp_path)
