"""Runs programs of other projects that no package provides. An option of the test names them."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.lab import DEPLOY, STATE, SYSTEM, Json, docker, kubectl, run
from support.resources import resource


def path_in(request: pytest.FixtureRequest, option: str) -> Path:
    path: Path | None = request.config.getoption(option)
    assert path, f"this test needs the option {option}"
    return path


def image_with(name: str, program: Path, user: int = 0) -> str:
    """Loads an image into the lab whose entry point is the program. It needs the image of the workload."""
    image = f"neighbor-{name}:kind"
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(program, f"{directory}/program")
        Path(directory, "Dockerfile").write_text(
            f'FROM isthmus-workload:kind\nUSER {user}\nCOPY program /\nENTRYPOINT ["/program"]\n'
        )
        docker("build", "--quiet", "--tag", image, directory)
    run(DEPLOY / "kind/load.sh", image)
    return image


@contextmanager
def running(name: str, *command: str | Path) -> Iterator[None]:
    """The log is in the state directory of the lab."""
    with (STATE / f"{name}.log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield
            assert process.poll() is None, f"{name} has exited; see {log.name}"
        finally:
            process.kill()


@contextmanager
def cert_manager(source: Path, cluster: str, *flags: str) -> Iterator[None]:
    """The controller runs on this machine. `source` has it, and the directory `crds`."""
    kubectl("apply", "--server-side", "-f", str(source / "crds"), cluster=cluster)
    kubectl("wait", "--for=condition=Established", "crd", "--all", cluster=cluster)
    config = STATE / f"cert-manager-{cluster}.kubeconfig"
    config.write_text(kubectl("config", "view", "--raw", "--minify", cluster=cluster))

    listen = [f"--{name}-listen-address=127.0.0.1:0" for name in ("metrics", "internal-healthz")]
    with running(
        f"cert-manager-{cluster}", source / "controller", f"--kubeconfig={config}", "--leader-elect=false", *listen, *flags
    ):
        yield


def ca_issuer(name: str, certificate: Path, key: Path) -> list[Json]:
    """An Issuer of cert-manager in the system namespace, with its Secret."""
    files = {"tls.crt": certificate.read_text(), "tls.key": key.read_text()}
    issuer = resource("Issuer", name, SYSTEM, ca={"secretName": name})
    return [resource("Secret", name, SYSTEM) | {"stringData": files}, issuer]
