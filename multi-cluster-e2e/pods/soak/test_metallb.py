"""MetalLB announces the address of the east-west gateways of west, in layer 2 mode.

--metallb is a directory with the binaries `controller` and `speaker`, and with `metallb-native.yaml` of the same release.
"""

import json
import re
from collections.abc import Iterator

import pytest

from support import neighbors
from support.cli import WEST, isthmus
from support.components import GATEWAY, wait_rolled_out
from support.fake_load_balancer import spare_address
from support.lab import SYSTEM, applied, kubectl, restart, run, wait_for, wait_ready
from support.load import load
from support.resources import resource

NAMESPACE = "metallb-system"


@pytest.fixture(scope="module")
def address(request: pytest.FixtureRequest, load_pods: None) -> Iterator[str]:
    source = neighbors.path_in(request, "--metallb")
    manifest = (source / "metallb-native.yaml").read_text()
    for name in ("controller", "speaker"):
        manifest = re.sub(rf"image: \S+/{name}:\S+", f"image: {neighbors.image_with(name, source / name)}", manifest)

    kubectl("apply", "--server-side", "-f=-", stdin=manifest)
    wait_ready(NAMESPACE, "controller")
    kubectl("-n", NAMESPACE, "rollout", "status", "daemonset/speaker", "--timeout=240s")

    # The controller is ready before its webhook.
    address = spare_address(8)
    pool = resource("IPAddressPool", "lab", NAMESPACE, addresses=[f"{address}/32"])
    create = ("kubectl", "--context=kind-west", "create", "--dry-run=server", "-f=-")
    wait_for(lambda: run(*create, stdin=json.dumps(pool), check=False).stderr, "")

    with applied(pool, resource("L2Advertisement", "lab", NAMESPACE)):
        yield address
        isthmus("upgrade", WEST, "--set=gateway.service.type=NodePort,gateway.service.externalTrafficPolicy=Cluster")
    kubectl("delete", "-f=-", stdin=manifest)


@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_rollout_of_gateways_fails_no_request(address: str, policy: str) -> None:
    service = f"--set=gateway.service.type=LoadBalancer,gateway.service.externalTrafficPolicy={policy}"
    isthmus("upgrade", WEST, service, "--load-balancer=public")
    wait_for(lambda: address in isthmus("clusters"), True)

    with load(creates_pods=False) as results:
        restart(SYSTEM, GATEWAY)
        wait_rolled_out()
    assert not results.failed("request")
