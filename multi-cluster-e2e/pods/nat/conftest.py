import json
from collections.abc import Iterator

import pytest

from support.cli import WEST, isthmus
from support.components import SERVER, helm, pods_of, wait_rolled_out
from support.lab import CONTROL_PLANE, SYSTEM, docker, kubectl, nodes, wait_for


def remove_server() -> None:
    """As in docs/runbooks/servers.md. Its claim stays, because the nodes have only a few volumes, and do not recycle them."""
    isthmus("members", "remove", "2")
    helm("uninstall", SERVER)
    wait_for(lambda: pods_of(SERVER), [])
    volume = kubectl("-n", SYSTEM, "get", f"persistentvolumeclaim/data-{SERVER}-0", "-o", "jsonpath={.spec.volumeName}")
    directory = kubectl("get", f"persistentvolume/{volume}", "-o", "jsonpath={.spec.local.path}{.spec.hostPath.path}")
    assert directory.startswith("/var/"), directory
    for node in nodes():
        docker("exec", node, "sh", "-c", '[ ! -d "$0" ] || find "$0" -mindepth 1 -delete', directory)


@pytest.fixture(scope="package", autouse=True)
def west_without_server(few_pods: None, sample_pods: None) -> Iterator[None]:
    """A cluster behind NAT cannot run a federation server. This also restores the chart values that the tests change."""
    revision = json.loads(helm("history", "isthmus", "--max=1", "--output=json"))[-1]["revision"]
    # An interrupted run can have removed it.
    if pods_of(SERVER):
        remove_server()
    yield
    helm("rollback", "isthmus", str(revision))
    isthmus("join", WEST, "--with-server", f"--server-address={CONTROL_PLANE}")
    wait_rolled_out()
