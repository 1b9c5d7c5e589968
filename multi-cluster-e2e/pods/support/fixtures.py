"""The lab, and the applications in it. A fixture creates what a kept lab lacks, so each phase also runs alone."""

from collections.abc import Iterator

import pytest

from support import kind, load, resources, sample
from support.lab import DEPLOY, HERE, ROOT, STATE, WITHOUT_NODE_PROXY, clusters, kubectl, nodes, run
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
def no_outdated_pods(lab: kind.Lab, workload_image: None) -> None:
    """Removes the shared pods of another build or workload from a kept lab."""
    assert len(nodes()) > 1, "these tests need a lab of their own; remove the running one: make kind-down"
    deployed = STATE / "shared-pods"
    current = lab.build() + kind.fingerprint(*sorted(HERE.glob("workload/*.py")))
    if deployed.exists() and deployed.read_text() != current:
        resources.tear_down()
    deployed.write_text(current)


@pytest.fixture(scope="session")
def sidecar_pods(no_outdated_pods: None) -> None:
    """Clients, servers and ingress gateways, with and without a sidecar."""
    resources.deploy_without_node_proxy()


@pytest.fixture(scope="session")
def all_pods(lab: kind.Lab, sidecar_pods: None) -> None:
    """Also ambient pods, a waypoint and a machine."""
    resources.deploy_with_node_proxy(lab.binaries)


@pytest.fixture(scope="session")
def load_pods(no_outdated_pods: None) -> None:
    """For `load()`. Its paths EACH_PROXY also need `all_pods`."""
    load.set_up()


@pytest.fixture(scope="session")
def few_pods(no_outdated_pods: None) -> None:
    """Without ingress gateways, the waypoint and the machine, which slow down each rollout. No later test may need them."""
    resources.deploy_without_gateways_and_machine()


@pytest.fixture(scope="module")
def collectors(mesh: None) -> Iterator[None]:
    """Prometheus, Jaeger and a sample with constant traffic. They would slow down all later tests.

    It removes the shared pods. After the transparency test, these have 30,000 series, which overload Prometheus on two cores.
    """
    resources.tear_down()
    # The namespaces of the previous module can still be terminating.
    for cluster in clusters():
        kubectl("delete", "namespace", "observability", STORE, "--ignore-not-found", cluster=cluster)

    run(DEPLOY / "kind/telemetry/deploy.sh")
    yield
    for cluster in clusters():
        kubectl("delete", "clusterrole,clusterrolebinding", "prometheus", cluster=cluster)
        kubectl("delete", "namespace", "observability", STORE, "--wait=false", cluster=cluster)


@pytest.fixture(scope="module")
def observed_pods(no_outdated_pods: None, collectors: None) -> None:
    """New clients and servers, with and without a sidecar."""
    resources.deploy(WITHOUT_NODE_PROXY)
    for namespace in WITHOUT_NODE_PROXY:
        resources.wait_reachable("server", namespace)
