"""`isthmus upgrade` from releases before the previous one, and its rollback.

Each test continues with the state of the previous one.
"""

import time
from functools import partial

import pytest

from support import kind, resources
from support.cli import EAST, WEST, isthmus
from support.components import AGENT, GATEWAY, helm, images, pods_of, wait_rolled_out
from support.lab import MESHED, STATE, SYSTEM, apply, kubectl, node_address, replace_pods, run, wait_for, wait_ready
from support.load import load, set_up

CLUSTERS = ("east", "west")
# Releases 0.3, 0.2 and 0.1, with the share of the requests that an upgrade may fail. db25686 has a single agent.
RELEASES = {"4688807e": 0.0, "ba4e20ca": 0.0, "db25686": 0.02}
# Release 0.1 records no command set, so only its age distinguishes such a clusterset from a new installation.
NEW_INSTALLATION_SECONDS = 10 * 60
pytestmark = pytest.mark.soak


@pytest.fixture(scope="module", autouse=True, params=RELEASES)
def release(request: pytest.FixtureRequest, lab: kind.Lab) -> str:
    checkout = kind.build_release(request.param)
    lab.create(*"--clusters east,west --workers west=1 --set gateway.drainSeconds=30 --release".split(), checkout)
    created = time.monotonic()

    lab.offer_as_upgrade()
    resources.prepare_nodes()
    set_up()
    if request.param == "db25686":
        # Its gateways terminate mTLS also for a sidecar, so STRICT denies their clients.
        for cluster in CLUSTERS:
            kubectl("-n", MESHED, "delete", "peerauthentication/load", cluster=cluster)
    apply(resources.admitting("west", MESHED, SYSTEM, MESHED))

    if request.param == "db25686":
        time.sleep(max(0, created + NEW_INSTALLATION_SECONDS - time.monotonic()))
    return str(request.param)


def roll_back(cluster: str) -> None:
    """The gateways wait, because only a running leader publishes their addresses."""
    rollout = partial(kubectl, "-n", SYSTEM, "rollout", cluster=cluster)
    old = [f"pod/{pod}" for pod in pods_of(AGENT, cluster)]
    rollout("pause", f"deployment/{GATEWAY}")
    helm("rollback", "isthmus", cluster=cluster)
    wait_ready(SYSTEM, AGENT, cluster)
    kubectl("-n", SYSTEM, "wait", "--for=delete", "--timeout=60s", *old, cluster=cluster)
    rollout("resume", f"deployment/{GATEWAY}")
    wait_rolled_out(cluster)


def direct_services() -> int:
    return len(kubectl("get", "services", "--all-namespaces", "-l", "isthmus.dev/direct", "-o", "name").split())


def as_administrator() -> tuple[str, str]:
    return f"--servers={node_address('east')}:30400", f"--identity={STATE}/ca/admin"


def upgrade() -> str:
    """To the image with the current build."""
    output = isthmus("upgrade", EAST, WEST, "--set=image.tag=next", *as_administrator())
    for cluster in CLUSTERS:
        wait_rolled_out(cluster)
    return output


def test_requests_continue_during_the_upgrade(release: str) -> None:
    with load() as results:
        output = upgrade()
    for cluster in CLUSTERS:
        assert f"kind-{cluster}: {MESHED}/client" in output
    assert "routes" in kubectl("explain", "virtualservices.spec.hosts")
    assert images() == {"isthmus:next"}
    wait_for(direct_services, 1)
    assert not results.failed("lookup")
    assert len(results.failed("request")) <= RELEASES[release] * results.counts["request"]


def test_all_paths_work_after_a_rollback(release: str) -> None:
    with load():
        for cluster in CLUSTERS:
            roll_back(cluster)
    with load() as results:
        time.sleep(10)
    assert not results.failures
    # Direct Services are new in 0.3. The agent of db25686 starts only after its successors have ended, so none removes them.
    if release != "db25686":
        assert direct_services() == (0 if release == "ba4e20ca" else 1)


def test_new_sidecars_work_after_a_second_upgrade() -> None:
    upgrade()
    # Only the clients, so that new sidecars call old ones.
    for cluster in CLUSTERS:
        replace_pods(MESHED, "client", cluster)
    with load() as results:
        replace_pods(SYSTEM, AGENT)
    assert not results.failures


def test_script_needs_no_force_to_remove_the_only_exporter() -> None:
    removed = run("isthmus", "clusters", "remove", "west", *as_administrator())
    assert "warning: the removal of west would leave clients without a target" in removed.stderr
