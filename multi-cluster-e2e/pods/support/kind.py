"""Creates the kind lab of the tests, rolls out changed binaries, and removes the lab."""

import hashlib
import os
from dataclasses import dataclass
from pathlib import Path

import pytest

from support.components import wait_rolled_out
from support.lab import DEPLOY, HERE, STATE, clusters, docker, docker_host, run

# README.md describes this lab.
OPTIONS = "--clusters east,west --workers west=1 --dual-stack --nftables east --wan east-west=40ms".split()
VALUES = HERE / "values.yaml"
# Exists in a lab of the tests. It has the fingerprint of the installed build, and is empty while the lab is of no use to other tests.
INSTALLED = STATE / "tested-build"
PREVIOUS_RELEASE = (HERE / "upgrade/previous-release").read_text().strip()
# On a new machine, this includes the build of a node image.
CREATE_SECONDS = 3600


def fingerprint(*files: Path) -> str:
    return hashlib.sha256(str([(file, file.stat().st_mtime_ns) for file in files]).encode()).hexdigest()[:16]


def is_running() -> bool:
    return (STATE / "clusters").exists()


def remove() -> None:
    run(DEPLOY / "kind/down.sh")


def require_engine() -> None:
    engine = run(DEPLOY / "setup/engine.sh", check=False)
    if engine.returncode != 0:
        assert not is_running() and os.environ.get("ISTHMUS_REQUIRE") != "all", engine.stderr
        pytest.skip(engine.stderr)
    if not engine.stdout.startswith("DOCKER_HOST="):
        assert os.environ.get("ISTHMUS_REQUIRE") != "all", "these tests require Docker"
        pytest.skip("these tests require Docker")


def build_release(commit: str) -> Path:
    """Returns its checkout, which has the binaries in target/optimized."""
    return Path(run(DEPLOY / "setup/release.sh", commit, seconds=CREATE_SECONDS).stdout.strip())


@dataclass
class Lab:
    binaries: Path

    def build(self) -> str:
        return fingerprint(VALUES, *sorted(file for file in self.binaries.glob("isthmus*") if not file.suffix))

    def up(self, *options: str | Path) -> None:
        print(run(DEPLOY / "kind/up.sh", "--from", self.binaries, "--no-samples", *options, seconds=CREATE_SECONDS).stderr)

    def create(self, *options: str | Path) -> None:
        """Replaces an earlier lab of the tests, but never the lab of `make kind`."""
        if is_running() and not INSTALLED.exists():
            pytest.exit("these tests need a lab of their own; remove the running one: make kind-down", 1)
        remove()
        STATE.mkdir(exist_ok=True)
        INSTALLED.touch()
        self.up(*options)

    def mark_installed(self) -> None:
        INSTALLED.write_text(self.build())

    def install(self) -> None:
        """Does only what is missing."""
        installed = INSTALLED.read_text() if INSTALLED.exists() else ""
        if not installed:
            self.create(*OPTIONS, "--values", VALUES)
        elif installed != self.build():
            self.up(*OPTIONS, "--empty")
            image = f"--set=image.tag=kind,podAnnotations.image=build-{self.build()}"
            # An interrupted run can leave resources that this build rejects.
            run("isthmus", "upgrade", "--force", "--values", VALUES, image)
            for cluster in clusters():
                wait_rolled_out(cluster)
        self.mark_installed()

    def offer_cli(self) -> None:
        """Gives the running lab the CLI of this build."""
        run("ln", "-sf", self.binaries / "isthmus", STATE / "bin")

    def offer_as_upgrade(self) -> None:
        """Gives a lab of an earlier release the CLI of this build, and its image as `isthmus:next`."""
        self.offer_cli()
        run("env", f"DOCKER_HOST={docker_host()}", DEPLOY / "images/build.sh", "--tag", "next", "--from", self.binaries)
        layers = docker("image", "inspect", "--format={{.RootFS.Layers}}", "isthmus:kind", "isthmus:next").splitlines()
        assert len(set(layers)) == 2, f"the lab already runs the build in {self.binaries}"
        run(DEPLOY / "kind/load.sh", "isthmus:next")

    def reboot(self, node: str) -> None:
        """No daemon restores the routes, the packet filter and the simulated link of a node."""
        docker("restart", "--time=0", node)
        self.up(*OPTIONS, "--empty")
