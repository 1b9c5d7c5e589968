"""Removes the clusterset, and counts what remains. Each test continues with the state of the previous one."""

import json
from collections.abc import Iterator

import pytest

from labels import shop
from support import kind, resources
from support.cli import EAST, INVENTORY, WEST, fails, inventory, report
from support.components import helm
from support.lab import DEPLOY, ENVIRONMENT, SYSTEM, clusters, kubectl, run, wait_for
from support.sample import DEMO

pytestmark = pytest.mark.usefixtures("few_pods")
# The restarts of CoreDNS rename these.
RESTARTED = ("Pod kube-system/coredns", "ReplicaSet kube-system/coredns")


@pytest.fixture(autouse=True)
def pinned_kubectl(monkeypatch: pytest.MonkeyPatch) -> None:
    """An installed kubectl can be too old to read the kuberc of the CLI."""
    directory = run(DEPLOY / "setup/kubernetes.sh", "kubectl").stdout.strip()
    monkeypatch.setitem(ENVIRONMENT, "PATH", f"{directory}:{ENVIRONMENT['PATH']}")


def remaining(cluster: str) -> set[str]:
    added = inventory(cluster) - set(json.loads(INVENTORY.read_text())[cluster])
    return {name for name in added if not name.startswith(RESTARTED)}


def test_uninstall_does_not_strand_sidecars_and_ambient_pods() -> None:
    fails("uninstall", WEST, cause="pods with a sidecar need the agent of kind-west", next_step="isthmus.dev/inject")
    fails("uninstall", WEST, cause="ambient pods", next_step="dataplane-mode")


def test_uninstall_hook_removes_nothing_beside_the_agent() -> None:
    """As with `helm template | kubectl apply`."""
    hooks = helm("get", "hooks", "isthmus")
    [job] = [name for name in kubectl("apply", "-o", "name", "-f", "-", stdin=hooks).split() if name.startswith("job")]
    try:
        kubectl("-n", SYSTEM, "wait", job, "--for=condition=Complete", "--timeout=60s")
        assert kubectl("-n", SYSTEM, "logs", job).strip() == "the agent is installed, so nothing was removed"
    finally:
        kubectl("delete", "-f", "-", stdin=hooks)


@pytest.fixture
def failed_over_shop() -> Iterator[None]:
    shop.install()
    shop.label(*shop.LABELS)
    shop.scale("ratings", 0, "west")
    wait_for(lambda: shop.failover_slices("west").get("ratings", 0) > 0, True)
    yield
    for cluster in clusters():
        kubectl("delete", "namespace", shop.SHOP, cluster=cluster)


@pytest.mark.usefixtures("failed_over_shop")
def test_uninstall_keeps_the_crds_and_objects_of_users() -> None:
    resources.tear_down(DEMO, "istio-system")
    kind.INSTALLED.write_text("")
    kubectl("-n", SYSTEM, "create", "configmap", "own")
    # The CLI creates this namespace, and must remove it.
    report("upgrade", EAST, "--set=nodeNamespace=isthmus-node")
    assert "isthmus-node" in kubectl("-n", "isthmus-node", "get", "daemonsets", cluster="east")
    result = report("uninstall", WEST)
    assert (len(result["kept_crds"]), result["kept_objects"]) == (18, ["ConfigMap/own"])
    assert (shop.failover_slices("west"), shop.items("serviceexports", cluster="west")) == ({}, [])
    assert {one["metadata"]["name"] for one in shop.items("services", cluster="west")} == set(shop.SERVICES)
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
