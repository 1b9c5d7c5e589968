"""`isthmus upgrade` from the previous release, with sidecars, ambient pods, a waypoint and a machine.

Each test continues with the state of the previous one.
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
from support.components import AGENT, GATEWAY, helm, images, wait_rolled_out
from support.lab import DEPLOY, MACHINE, MESHED, SYSTEM, applied, host, kubectl, replace_pods, run, wait_for
from support.load import EACH_PROXY, load, wait_for_all
from support.resources import resource
from upgrade import previous
from upgrade.previous import NEW_IMAGE, OLD_IMAGE, UPGRADE_SECONDS
from workload import HTTP


@pytest.fixture(scope="module", autouse=True)
def previous_release(lab: kind.Lab) -> None:
    previous.install(lab)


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
    assert upgraded["changed_defaults"] == []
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
    """With the steps of docs/operations/upgrade.md."""
    with load(EACH_PROXY) as results:
        kubectl("-n", SYSTEM, "rollout", "pause", f"deployment/{GATEWAY}", cluster="east")
        helm("rollback", "isthmus", "--wait", cluster="east")
        wait_rolled_out("east", (AGENT,))
        kubectl("-n", SYSTEM, "rollout", "resume", f"deployment/{GATEWAY}", cluster="east")
        wait_rolled_out("east")

    for name in (AGENT, GATEWAY):
        image = partial(kubectl, "-n", SYSTEM, "get", f"deployment/{name}", "-o", "jsonpath={..containers[*].image}")
        assert (image(cluster="east"), image(cluster="west")) == (OLD_IMAGE, NEW_IMAGE)
    assert not results.failed("request", "lookup", "pod")


def test_new_sidecars_and_machines_work_beside_old_ones(lab: kind.Lab) -> None:
    """East runs the previous release again. In west, only the client gets a new sidecar."""
    replace_pods(MESHED, "client")
    machine.upgrade(lab.binaries)
    wait_for_all(EACH_PROXY)

    with load(EACH_PROXY) as results:
        replace_pods(SYSTEM, AGENT)
    assert not results.failures
