"""An upgrade to another build of the same sources, and its rollback. `soak/test_releases.py` starts from earlier releases."""

import re

import pytest

from support import kind
from support.cli import report
from support.components import helm, images, wait_rolled_out
from support.lab import MESHED, POOL, clusters
from support.load import load


def roll_back(cluster: str) -> None:
    for release in ("isthmus", "isthmus-server"):
        helm("rollback", release, "--wait", cluster=cluster)
    wait_rolled_out(cluster)


@pytest.mark.usefixtures("load_pods")
def test_upgrade_and_rollback_fail_no_request(pytestconfig: pytest.Config) -> None:
    assert pytestconfig.option.other_binaries, "name a second build with --other-binaries"
    kind.load_build(pytestconfig.option.other_binaries, "next")
    with load() as results:
        upgraded = report("upgrade", "--set=image.tag=next")
        assert images() == {"isthmus:next"}
        list(POOL.map(roll_back, clusters()))
    assert images() == {"isthmus:kind"}
    assert not results.failed("request", "lookup", "pod")
    assert report("snapshot", "inspect", upgraded["backup"])["clusterset"] == "lab"
    deployments = {re.sub(r"(-\w+){2}$", "", pod) for pod in upgraded["old_sidecars"]}
    # Envoy's image is the same, and the pods in west have no init container with the image of Isthmus.
    assert deployments == {f"kind-east: {MESHED}/{name}" for name in ("client", "east")}
