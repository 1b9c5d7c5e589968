"""Removes the clusterset of `install.py`, and counts what remains."""

import json

import pytest

import resources
from cli import EAST, WEST, fails, inventory, report
from lab import STATE, SYSTEM, kubectl, wait_for

# The restarts of CoreDNS, and of kube-proxy by the load, rename these.
RESTARTED = ("Pod kube-system/", "ReplicaSet kube-system/coredns", "ControllerRevision kube-system/kube-proxy")


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    pass


def remaining(cluster: str) -> set[str]:
    added = inventory(cluster) - set(json.loads((STATE / "inventory.json").read_text())[cluster])
    return {name for name in added if not name.startswith(RESTARTED) and "cert-manager.io" not in name}


def test_uninstall_does_not_strand_sidecars() -> None:
    fails("uninstall", WEST, cause="pods with a sidecar need the agent of kind-west", next_step="isthmus.dev/inject")
    resources.tear_down()


def test_uninstall_keeps_the_crds_and_objects_of_users() -> None:
    kubectl("-n", SYSTEM, "create", "configmap", "own")
    result = report("uninstall", WEST)
    assert (len(result["kept_crds"]), result["kept_objects"]) == (17, ["ConfigMap/own"])
    assert [cluster["id"] for cluster in report("clusters")["clusters"]] == ["east"]
    assert [member["id"] for member in report("members")["members"]] == [1]
    assert report("check", "--wait=1m", "--critical-only")["healthy"]
    kubectl("-n", SYSTEM, "delete", "configmap", "own")


@pytest.mark.parametrize("context", [WEST, EAST])
def test_uninstall_leaves_nothing(context: str) -> None:
    cluster = context.rpartition("-")[2]
    report("uninstall", context, "--delete-crds")
    wait_for(lambda: remaining(cluster), set(), 20)
    assert "clusterset.local" not in kubectl("-n", "kube-system", "get", "configmap", "coredns", "-o", "yaml", cluster=cluster)
