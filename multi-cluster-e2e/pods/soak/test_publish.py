"""The steps of the release workflow, against a registry on this machine. Replaces dist/, and makes a release build for each architecture.

Needs Debian's docker-registry and qemu-user-static, and cosign.
"""

import json
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from support import kind
from support.lab import DEPLOY, ROOT, SYSTEM, docker, docker_host, kubectl, run, wait_for

REGISTRY = "127.0.0.1:15500"
IMAGE, CHART = f"{REGISTRY}/project/isthmus", f"{REGISTRY}/project/charts/isthmus"
MANUAL = "https://manual.example/isthmus"
VERSION = yaml.safe_load((DEPLOY / "chart/Chart.yaml").read_text())["version"]
DIST = ROOT / "dist"
ARCHITECTURES = ["amd64", "arm64"]
BUILD_SECONDS = 2 * 3600


@contextmanager
def registry(directory: Path, *in_network: str) -> Iterator[None]:
    """`in_network` is a command that enters another network namespace."""
    config = {"version": "0.1", "http": {"addr": REGISTRY}, "storage": {"filesystem": {"rootdirectory": f"{directory}/data"}}}
    (directory / "registry.yaml").write_text(json.dumps(config))

    command = [*in_network, "docker-registry", "serve", f"{directory}/registry.yaml"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for(lambda: run(*in_network, "curl", "-sf", f"http://{REGISTRY}/v2/", check=False).returncode, 0)
            yield
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def published(lab: kind.Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory with the registry's data and the public key."""
    directory = tmp_path_factory.mktemp("publish")
    missing = [tool for tool in ("docker-registry", "qemu-aarch64-static", "cosign") if not shutil.which(tool)]
    assert not missing, f"install {missing}"

    shutil.rmtree(DIST, ignore_errors=True)
    for architecture in ARCHITECTURES:
        options = ("--platform", f"linux/{architecture}", "--image", IMAGE, "--manual", MANUAL)
        run(DEPLOY / "release/dist.sh", *options, seconds=BUILD_SECONDS)

    # The lab also provides helm.
    lab.create("--clusters", "east", "--empty")
    run("env", "COSIGN_PASSWORD=", "cosign", "generate-key-pair", "--output-key-prefix", directory / "cosign")
    offline = ("--key", f"{directory}/cosign.key", "--use-signing-config=false", "--tlog-upload=false")
    with registry(directory):
        run("env", "COSIGN_PASSWORD=", f"DOCKER_HOST={docker_host()}", DEPLOY / "release/publish.sh", IMAGE, *offline)
        yield directory


def unpack(name: str, architecture: str, directory: Path) -> Path:
    """Returns the binary in the archive `isthmus-NAME`."""
    with tarfile.open(DIST / f"isthmus-{name}-{VERSION}-linux-{architecture}.tar.gz") as archive:
        archive.extractall(directory / name, filter="data")
    (binary,) = (directory / name).glob("isthmus*")
    return binary


def test_image_chart_and_checksums_are_signed(published: Path) -> None:
    with_key = ("--key", f"{published}/cosign.pub", "--insecure-ignore-tlog")
    for reference in (f"{IMAGE}:{VERSION}", f"{IMAGE}:{VERSION}-arm64", f"{IMAGE}:{VERSION}-capture", f"{CHART}:{VERSION}"):
        run("cosign", "verify", *with_key, reference)

    run("cosign", "verify-blob", *with_key, "--bundle", DIST / "SHA256SUMS.sigstore.json", DIST / "SHA256SUMS")
    checked = run("env", f"--chdir={DIST}", "sha256sum", "--check", "SHA256SUMS").stdout
    assert f"isthmus-cli-{VERSION}-linux-arm64.tar.gz: OK" in checked


def test_one_image_has_both_architectures(published: Path, tmp_path: Path) -> None:
    index = json.loads(docker("manifest", "inspect", "--insecure", f"{IMAGE}:{VERSION}"))
    assert sorted(manifest["platform"]["architecture"] for manifest in index["manifests"]) == ARCHITECTURES

    container = docker("create", "--pull=always", "--platform=linux/arm64", f"{IMAGE}:{VERSION}", "isthmus").strip()
    docker("cp", f"{container}:/.", str(tmp_path))
    docker("rm", container)
    for name in ("isthmus", "isthmus-agent", "isthmus-gateway", "isthmus-node", "isthmus-server"):
        assert VERSION in run("qemu-aarch64-static", "-L", tmp_path, tmp_path / "usr/local/bin" / name, "--version").stdout


@pytest.mark.parametrize("architecture", ARCHITECTURES)
@pytest.mark.parametrize("name", ["cli", "node"])
def test_binaries_need_only_glibc_2_28(published: Path, name: str, architecture: str, tmp_path: Path) -> None:
    needs = run("readelf", "--version-info", "--dynamic", unpack(name, architecture, tmp_path)).stdout

    assert max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", needs)) <= 28
    assert all(re.match(r"lib(c|m|dl|pthread)\.|ld-linux", name) for name in re.findall(r"library: \[(.*)\]", needs))


def test_chart_names_the_image_and_links_to_the_manual(published: Path) -> None:
    values = (
        "--values",
        DEPLOY / "chart/ci/agent-values.yaml",
        "--set=alerts.enabled=true,dashboards.enabled=true,sidecars.enabled=true",
    )
    manifests = run("helm", "template", "isthmus", f"oci://{CHART}", "--version", VERSION, "--plain-http", *values).stdout

    assert f"{IMAGE}:{VERSION}" in manifests
    assert f'capture_image = "{IMAGE}:{VERSION}-capture"' in manifests
    assert f"runbook_url: {MANUAL}/runbooks/burn-rate/" in manifests
    assert f"See {MANUAL}/runbooks/cluster-stale/." in manifests


def test_cli_installs_the_image_and_links_to_the_manual(published: Path, tmp_path: Path) -> None:
    install = (unpack("cli", "amd64", tmp_path), "install", "--context", "kind-east")
    assert f"{MANUAL}/reference/chart-values/" in run(*install, "--set=gateway.enabled=maybe", check=False).stderr

    # The node pulls from its own loopback address.
    node = docker("inspect", "--format={{.State.Pid}}", "east-control-plane").strip()
    with registry(published, "nsenter", "--target", node, "--net"):
        run(*install)

    images = kubectl("-n", SYSTEM, "get", "pods", "-o", "jsonpath={..status.containerStatuses[*].image}", cluster="east")
    assert set(images.split()) == {f"{IMAGE}:{VERSION}"}
