"""Removes the clusterset, and counts what remains. Each test continues with the state of the previous one."""

import json

import pytest

from support import kind, resources
from support.cli import EAST, INVENTORY, WEST, fails, inventory, report
from support.lab import SYSTEM, kubectl, wait_for
from support.sample import DEMO

pytestmark = pytest.mark.usefixtures("few_pods")
# The restarts of CoreDNS rename these.
RESTARTED = ("Pod kube-system/coredns", "ReplicaSet kube-system/coredns")


def remaining(cluster: str) -> set[str]:
    added = inventory(cluster) - set(json.loads(INVENTORY.read_text())[cluster])
    return {name for name in added if not name.startswith(RESTARTED)}


def test_uninstall_does_not_strand_sidecars_and_ambient_pods() -> None:
    fails("uninstall", WEST, cause="pods with a sidecar need the agent of kind-west", next_step="isthmus.dev/inject")
    fails("uninstall", WEST, cause="ambient pods", next_step="dataplane-mode")


def test_uninstall_keeps_the_crds_and_objects_of_users() -> None:
    resources.tear_down(DEMO, "istio-system")
    kind.INSTALLED.write_text("")
    kubectl("-n", SYSTEM, "create", "configmap", "own")
    # The CLI creates this namespace, and must remove it.
    report("upgrade", EAST, "--set=nodeNamespace=isthmus-node")
    assert "isthmus-node" in kubectl("-n", "isthmus-node", "get", "daemonsets", cluster="east")
    result = report("uninstall", WEST)
    assert (len(result["kept_crds"]), result["kept_objects"]) == (18, ["ConfigMap/own"])
    assert [cluster["id"] for cluster in report("clusters")["clusters"]] == ["east"]
    assert [member["id"] for member in report("members")["members"]] == [1]
    assert report("check", "--wait=1m", "--critical-only")["healthy"]
    kubectl("-n", SYSTEM, "delete", "configmap", "own")


@pytest.mark.parametrize("context", [WEST, EAST])
def test_uninstall_leaves_nothing(context: str) -> None:
    if not INVENTORY.exists():
        pytest.skip("only the phase install records the objects of the empty clusters")
    cluster = context.rpartition("-")[2]
    report("uninstall", context, "--delete-crds")
    wait_for(lambda: remaining(cluster), set(), 20)
    assert "clusterset.local" not in kubectl("-n", "kube-system", "get", "configmap", "coredns", "-o", "yaml", cluster=cluster)
