"""An upgrade to another image of the same programs, and the rollback of one cluster. `releases/test_releases.py` has earlier releases."""

import re

import pytest

from support import kind
from support.cli import report
from support.components import helm, images, wait_rolled_out
from support.lab import MESHED
from support.load import load


@pytest.mark.usefixtures("load_pods", "few_pods")
def test_upgrade_and_rollback_fail_no_request(pytestconfig: pytest.Config) -> None:
    assert pytestconfig.option.other_binaries, "name a second build with --other-binaries"
    kind.load_build(pytestconfig.option.other_binaries, "next")
    # West stays with that build. The next run in a kept lab replaces it.
    kind.INSTALLED.write_text("next")
    with load() as results:
        upgraded = report("upgrade", "--set=image.tag=next")
        assert images() == {"isthmus:next"}
        for release in ("isthmus", "isthmus-server"):
            helm("rollback", release, "--wait", cluster="east")
        wait_rolled_out("east")
    assert (images("east"), images("west")) == ({"isthmus:kind"}, {"isthmus:next"})
    assert not results.failed("request", "lookup", "pod")
    assert report("snapshot", "inspect", upgraded["backup"])["clusterset"] == "lab"
    deployments = {re.sub(r"(-\w+){2}$", "", pod) for pod in upgraded["old_sidecars"]}
    # Envoy's image is the same, and the pods in west have no init container with the image of Isthmus.
    assert deployments == {f"kind-east: {MESHED}/{name}" for name in ("client", "east")}
