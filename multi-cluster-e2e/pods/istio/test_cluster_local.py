"""With `clusterLocalFailover`, the name of a Service in east follows drains and the active cluster."""

import pytest

from support.callers import REMOTE, REMOTE_AMBIENT
from support.exporters import annotate_manual, exporter, wait_served
from support.lab import PLAIN, applied, host, run

pytestmark = pytest.mark.usefixtures("all_pods", "istio_semantics")
CLIENTS = [REMOTE, REMOTE_AMBIENT]


def test_local_name_avoids_a_fenced_cluster_and_a_standby() -> None:
    name = host("ledger", PLAIN)
    part = ("east", "--service", f"{PLAIN}/ledger", "--over=1s")
    with applied(*exporter("ledger", "west")):
        wait_served(CLIENTS, host("ledger", PLAIN, "clusterset"), "west")

        with applied(*exporter("ledger", "east"), cluster="east"):
            wait_served(CLIENTS, name, "east")

            run("isthmus", "drain", *part, "--fence")
            wait_served(CLIENTS, name, "west")
            run("isthmus", "undrain", *part)
            wait_served(CLIENTS, name, "east")

            for cluster in ("west", "east"):
                annotate_manual("ledger", cluster)
            wait_served(CLIENTS, name, "west")
