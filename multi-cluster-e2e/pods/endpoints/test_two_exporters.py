"""Ordinary changes of a workload in west, while east exports the same service."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, POD_CALLERS
from support.exporters import annotate_manual, exporter, wait_served
from support.lab import PLAIN, applied, host, kubectl, pod_field, run, wait_for, wait_ready

pytestmark = pytest.mark.usefixtures("all_pods")
CLIENTS = [LOCAL_PLAIN, LOCAL, LOCAL_AMBIENT]
SERVICE = "rolled"
NAME = host(SERVICE, PLAIN, "clusterset")
APP = f"west-{SERVICE}"
HOME = {"west"}
BOTH = {"west", "east"}


@dataclass
class Workload:
    kind: str
    replicas: int = 1

    def __str__(self) -> str:
        return f"{self.kind}/{APP}"

    def pods(self) -> list[str]:
        return pod_field(PLAIN, APP, "metadata.name").split()

    def scale(self, replicas: int) -> None:
        self.replicas = replicas
        kubectl("-n", PLAIN, "scale", str(self), f"--replicas={replicas}")
        self.settle()

    def restart(self) -> None:
        kubectl("-n", PLAIN, "rollout", "restart", str(self))
        self.settle()

    def recreate(self) -> None:
        self.set_strategy("Recreate")
        self.restart()
        self.set_strategy("RollingUpdate")

    def set_strategy(self, strategy: str) -> None:
        patch = {"spec": {"strategy": {"type": strategy, "rollingUpdate": None}}}
        kubectl("-n", PLAIN, "patch", str(self), "--type=merge", "--patch", json.dumps(patch))

    def evict(self) -> None:
        pod = self.pods()[0]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod, "namespace": PLAIN}}
        kubectl("create", "--raw", f"/api/v1/namespaces/{PLAIN}/pods/{pod}/eviction", "-f", "-", stdin=json.dumps(eviction))
        self.settle()

    def stop_and_start(self) -> None:
        self.scale(0)
        self.scale(1)

    def settle(self) -> None:
        """Waits until the old pods have ended, and the new pods are ready."""
        kubectl("-n", PLAIN, "rollout", "status", str(self), "--timeout=240s")
        wait_for(lambda: pod_field(PLAIN, APP, "metadata.deletionTimestamp"), "")
        wait_for(lambda: pod_field(PLAIN, APP, "status.containerStatuses[0].ready").split(), ["true"] * self.replicas)


@dataclass
class Change:
    # The number of pods before the change.
    replicas: int
    apply: Callable[[Workload], None]
    # The clusters that serve the clients meanwhile, for each kind that has this change.
    expected: dict[str, set[str]]


CHANGES = {
    "scale-up": Change(1, lambda workload: workload.scale(3), {"Deployment": HOME, "StatefulSet": HOME}),
    "scale-down": Change(3, lambda workload: workload.scale(1), {"Deployment": HOME, "StatefulSet": HOME}),
    "scale-to-zero": Change(1, Workload.stop_and_start, {"Deployment": BOTH, "StatefulSet": BOTH}),
    "evict-the-only-pod": Change(1, Workload.evict, {"Deployment": BOTH, "StatefulSet": BOTH}),
    "restart-the-only-pod": Change(1, Workload.restart, {"Deployment": HOME, "StatefulSet": BOTH}),
    "restart": Change(2, Workload.restart, {"Deployment": HOME, "StatefulSet": HOME}),
    "evict": Change(2, Workload.evict, {"Deployment": HOME, "StatefulSet": HOME}),
    "recreate": Change(2, Workload.recreate, {"Deployment": BOTH}),
}
CASES = [(kind, name) for kind in ("Deployment", "StatefulSet") for name, change in CHANGES.items() if kind in change.expected]


@pytest.fixture(scope="module")
def workload(request: pytest.FixtureRequest) -> Iterator[Workload]:
    with applied(*exporter(SERVICE, "east"), cluster="east"), applied(*exporter(SERVICE, "west", request.param)):
        wait_ready(PLAIN, f"east-{SERVICE}", "east")
        yield Workload(request.param)


@pytest.mark.parametrize(("workload", "name"), CASES, indirect=["workload"], scope="module")
def test_change_fails_no_request_and_moves_only_what_it_must(workload: Workload, name: str) -> None:
    change = CHANGES[name]
    workload.scale(change.replicas)
    wait_served(CLIENTS, NAME, "west")

    with ExitStack() as stack:
        loads = {str(client): stack.enter_context(client.during("destinations", NAME)) for client in CLIENTS}
        change.apply(workload)
        # A ramp-up would take a minute.
        wait_served(CLIENTS, NAME, "west", seconds=20)

    counts = {client: load.result() for client, load in loads.items()}
    print(counts)
    assert all(set(seen) == change.expected[workload.kind] for seen in counts.values()), counts


def test_failed_pods_move_requests_to_the_other_cluster() -> None:
    name = host("failing", PLAIN, "clusterset")
    with applied(*exporter("failing", "east"), cluster="east"), applied(*exporter("failing", "west", replicas=3)):
        wait_ready(PLAIN, "west-failing")
        wait_served(CLIENTS, name, "west")

        for pod in pod_field(PLAIN, "west-failing", "metadata.name").split()[:2]:
            kubectl("-n", PLAIN, "exec", pod, "--", "touch", "/tmp/unready")
        wait_served(CLIENTS, name, "west", "east")


def promote_and_expect_closed_connections(name: str, cluster: str) -> None:
    with ExitStack() as stack:
        connections = [stack.enter_context(caller.during("hold", name)) for caller in POD_CALLERS]
        promoted = json.loads(run("isthmus", "promote", f"{PLAIN}/primary", cluster, "-o", "json").stdout)

        assert promoted["unconfirmed"] == promoted["unverified"] == []
        assert [one.result(timeout=60) for one in connections] == ["closed"] * len(connections)
    wait_served(POD_CALLERS, name, cluster)


def test_promotion_moves_each_kind_of_client() -> None:
    name = host("primary", PLAIN, "clusterset")
    with applied(*exporter("primary", "west")):
        wait_served(POD_CALLERS, name, "west")

        with applied(*exporter("primary", "east"), cluster="east"):
            wait_ready(PLAIN, "east-primary", "east")
            with ExitStack() as stack:
                older = [stack.enter_context(caller.during("hold", name)) for caller in CLIENTS]
                for cluster in ("east", "west"):
                    annotate_manual("primary", cluster)
                    wait_served(POD_CALLERS, name, "west")

                promote_and_expect_closed_connections(name, "east")
                assert [one.result(timeout=60) for one in older] == ["closed"] * len(older)
            promote_and_expect_closed_connections(name, "west")
