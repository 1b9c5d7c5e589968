"""Runs the commands that the installation guides print, on empty clusters. Blocks with the language `sh` need a registry or release 0.1."""

import re
import subprocess
from pathlib import Path

import pytest

from cli import CLI
from lab import ENVIRONMENT, HERE, kubectl

ROOT = HERE.parents[1]


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    pass


def follow(guide: str, directory: Path, replacements: dict[str, str]) -> int:
    text = (ROOT / "docs/guides" / guide).read_text()
    for example, replacement in replacements.items():
        text = re.sub(example, replacement, text)
    (directory / "deploy").symlink_to(ROOT / "deploy")
    config = kubectl("config", "view", "--raw").replace("name: kind-", "name: ").replace(": kind-", ": ")
    (directory / "config").write_text(config)
    own = {
        "KUBECONFIG": f"{directory}/config",
        "ISTHMUS_HOME": f"{directory}/home",
        "PATH": f"{CLI.parent}:{ENVIRONMENT['PATH']}",
    }
    count = 0
    for language, block in re.findall(r"^```(\w*)\n(.*?)^```", text, re.DOTALL | re.MULTILINE):
        if language == "yaml" and block.startswith("# "):
            (directory / block.split()[1]).write_text(block)
        for command in block.replace("\\\n", " ").splitlines() if not language else ():
            # The lab has two clusters.
            if "--context south" not in command:
                print(f"$ {command}", flush=True)
                subprocess.run(
                    ["bash", "-o", "pipefail", "-c", command], cwd=directory, env=ENVIRONMENT | own, check=True, timeout=600
                )
                count += 1
    return count


def test_guide_for_the_cli(tmp_path: Path) -> None:
    assert follow("kubernetes.md", tmp_path, {"image.repository=registry.example/isthmus": "image.tag=kind"}) >= 9


def test_guide_for_helm(tmp_path: Path) -> None:
    node = kubectl("get", "nodes", "-o", "jsonpath={..addresses[0].address}", cluster="east")
    one_server = {
        r".*id: [23].*\n": "",
        r",fed-[23].example:30400": "",
        "fed-1.example": node,
        "server.id=1": "server.id=1 --wait",
    }
    images = {
        "image.repository=registry.example/isthmus": "image.tag=kind,gateway.service.type=NodePort",
        "repository: registry.example/isthmus": "tag: kind",
    }
    assert follow("helm.md", tmp_path, one_server | images) >= 8
