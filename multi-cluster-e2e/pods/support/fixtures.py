"""The lab, and the applications in it. A fixture creates what a kept lab lacks, so each phase also runs alone."""

from collections.abc import Iterator

import pytest

from support import kind, load, resources, sample
from support.lab import DEPLOY, HERE, ROOT, STATE, clusters, kubectl, nodes, run
from support.observability import STORE


@pytest.fixture(scope="session")
def lab(pytestconfig: pytest.Config) -> Iterator[kind.Lab]:
    """Its clusters may not exist yet. A lab that was running before is kept."""
    kind.require_engine()
    was_running = kind.is_running()
    default = (STATE / "bin/isthmus").resolve().parent if was_running else ROOT / "target/debug"
    yield kind.Lab(pytestconfig.option.binaries or default)
    if not was_running and not pytestconfig.option.keep:
        kind.remove()


@pytest.fixture(scope="session")
def mesh(lab: kind.Lab, pytestconfig: pytest.Config) -> None:
    """Isthmus runs in all clusters."""
    if pytestconfig.option.binaries or not kind.is_running():
        lab.install()


@pytest.fixture(scope="session")
def sample_pods(mesh: None) -> None:
    """The application of `make kind`."""
    sample.set_up()


@pytest.fixture(scope="session")
def workload_image(mesh: None) -> None:
    resources.prepare_nodes()


@pytest.fixture(scope="session")
def shared_pods(lab: kind.Lab, workload_image: None) -> None:
    """Clients and servers with each kind of proxy."""
    assert len(nodes()) > 1, "these tests need a lab of their own; remove the running one: make kind-down"
    deployed, current = STATE / "shared-pods", lab.build() + kind.fingerprint(*sorted(HERE.glob("workload/*.py")))
    if deployed.exists() and deployed.read_text() != current:
        resources.tear_down()
    resources.set_up(lab.binaries)
    deployed.write_text(current)


@pytest.fixture(scope="session")
def load_pods(shared_pods: None) -> None:
    load.set_up()


@pytest.fixture(scope="module")
def collectors(mesh: None) -> Iterator[None]:
    """Prometheus, Jaeger and a sample with constant traffic. They would slow down all later tests."""
    run(DEPLOY / "kind/telemetry/deploy.sh")
    yield
    for cluster in clusters():
        kubectl("delete", "clusterrole,clusterrolebinding", "prometheus", cluster=cluster)
        kubectl("delete", "namespace", "observability", STORE, "--wait=false", cluster=cluster)
