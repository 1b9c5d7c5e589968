"""`isthmus upgrade` from the previous release, with sidecars, ambient pods, a waypoint and a machine.

Each test continues with the state of the previous one. `releases/test_releases.py` has the earlier releases.
"""

import json
import re
from functools import partial

import pytest
import yaml

from labels import shop
from support import kind, machine, resources
from support.ambient import system
from support.callers import LOCAL_AMBIENT, REMOTE_AMBIENT, Caller
from support.cli import report
from support.components import AGENT, helm, images, wait_rolled_out
from support.lab import (
    AMBIENT,
    DEPLOY,
    MACHINE,
    MESHED,
    SYSTEM,
    WAYPOINT,
    WITH_NODE_PROXY,
    applied,
    apply,
    host,
    kubectl,
    replace_pods,
    run,
    wait_for,
    wait_ready,
)
from support.load import EACH_PROXY, load, set_up, wait_for_all
from support.resources import resource
from workload import HTTP

OLD_IMAGE, NEW_IMAGE = "isthmus:kind", "isthmus:next"
# For the rollouts of all components in both clusters, one after another.
UPGRADE_SECONDS = 1200


@pytest.fixture(scope="module", autouse=True)
def previous_release(lab: kind.Lab) -> None:
    previous = kind.Lab(kind.build_release(kind.PREVIOUS_RELEASE) / "target/debug")
    # On two slow cores, the agent and kube-proxy can need more than the default of 10 s to remove a stopping gateway.
    previous.create(*kind.OPTIONS, "--values", kind.VALUES, "--set", "globalDns.enabled=false,gateway.preStopSeconds=20")
    resources.prepare_nodes()
    set_up()

    # Only the pods of EACH_PROXY. With all shared pods, a rollout of unoptimized binaries overloads two cores.
    resources.deploy([MESHED, *WITH_NODE_PROXY])
    apply(*resources.ingress(MESHED), *resources.waypoint())
    machine.create(previous.binaries)
    lab.offer_as_upgrade()

    for namespace in (MESHED, AMBIENT, WAYPOINT):
        wait_ready(namespace, "server")
    wait_ready(MESHED, resources.INGRESS)
    wait_ready(WAYPOINT, "waypoint-isthmus")


def node_proxy_images() -> set[str]:
    return set(system("get", "daemonset/isthmus-node", "-o", "jsonpath={..containers[*].image}").split())


def has_new_version() -> bool:
    """The workspace keeps the version of the previous release until the next one is prepared."""
    annotation = r"{.items[0].metadata.annotations.isthmus\.dev/sidecar-version}"
    old_version = kubectl("-n", MESHED, "get", "pods", "-l", "app=client", f"--output=jsonpath={annotation}")
    return bool(old_version != yaml.safe_load((DEPLOY / "chart/Chart.yaml").read_text())["version"])


def test_upgrade_stops_before_it_ends_a_failover() -> None:
    """The previous release lets a Service with the port of a database inherit the labels. Only west has its pod."""
    pods, database = shop.manifests("db", "west")
    database["spec"]["ports"] = [{"port": 5432, "targetPort": HTTP}]
    namespace, *files, _ = resources.client(Caller("west", shop.SHOP))

    with applied(namespace, *files, pods, database), applied(namespace, database, cluster="east"):
        shop.label(*shop.LABELS)
        wait_for(lambda: shop.failover_slices().get("db", 0) > 0, True, 120)
        stopped = run("isthmus", "upgrade", "--set=image.tag=next", "--output=json", check=False)

    losses = json.loads(stopped.stdout)["losses"]
    in_use = {(loss["context"], loss["description"].partition(",")[0]) for loss in losses if loss["ends_failover"]}
    assert in_use == {("kind-east", "it no longer fails over"), ("kind-west", "the clients of other clusters lose its export")}
    assert {loss["service"] for loss in losses} == {f"{shop.SHOP}/db"}
    assert stopped.returncode == 1 and images() == {OLD_IMAGE}


def test_upgrade_fails_no_request() -> None:
    with load(EACH_PROXY) as results:
        upgraded = report("upgrade", f"--set=image.tag=next,sidecars.captureImage={NEW_IMAGE}", seconds=UPGRADE_SECONDS)
        for cluster in ("east", "west"):
            wait_rolled_out(cluster)

    assert images() == node_proxy_images() == {NEW_IMAGE}
    assert not results.failed("request", "lookup", "pod")
    assert report("snapshot", "inspect", upgraded["backup"])["clusterset"] == "lab"

    deployments = {re.sub(r"(-\w+){2}$", "", pod) for pod in upgraded["old_sidecars"]}
    in_east = {name for name in deployments if name.startswith("kind-east:")}
    assert in_east == {f"kind-east: {MESHED}/{name}" for name in ("client", "east")}
    # In west, nodes redirect the connections. So its pods differ from new pods only by their version annotation.
    assert (deployments != in_east) == has_new_version()


def test_machine_of_the_previous_release_follows_a_new_policy() -> None:
    def are_allowed() -> list[bool]:
        local = LOCAL_AMBIENT.call("status", host("server", MACHINE))
        remote = REMOTE_AMBIENT.call("status", host("server", MACHINE, "clusterset"))
        return [local == 200, remote == 200]

    rule = {"from": [{"source": {"principals": ["east.lab/*"]}}]}
    with applied(resource("AuthorizationPolicy", "only-east", MACHINE, rules=[rule])):
        wait_for(are_allowed, [False, True])
    wait_for(are_allowed, [True, True])


def test_rollback_of_one_cluster_fails_no_request() -> None:
    with load(EACH_PROXY) as results:
        helm("rollback", "isthmus", "--wait", cluster="east")
        wait_rolled_out("east")

    agent_image = partial(kubectl, "-n", SYSTEM, "get", f"deployment/{AGENT}", "-o", "jsonpath={..containers[*].image}")
    assert (agent_image(cluster="east"), agent_image(cluster="west")) == (OLD_IMAGE, NEW_IMAGE)
    assert not results.failed("request", "lookup", "pod")


def test_new_sidecars_and_machines_work_beside_old_ones(lab: kind.Lab) -> None:
    """East runs the previous release again. In west, only the client gets a new sidecar."""
    replace_pods(MESHED, "client")
    machine.upgrade(lab.binaries)
    wait_for_all(EACH_PROXY)

    with load(EACH_PROXY) as results:
        replace_pods(SYSTEM, AGENT)
    assert not results.failures
