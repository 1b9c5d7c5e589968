"""The lab enables sidecars. This phase turns off each feature that a default installation lacks."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from labels import shop
from labels.conftest import labeled_shop, unlabeled_shop
from support.callers import POD_CALLERS, REMOTE_PLAIN
from support.components import CHART, helm, wait_rolled_out
from support.lab import AMBIENT, MESHED, PLAIN, clusters
from support.resources import wait_reachable

__all__ = ["labeled_shop", "unlabeled_shop"]
FEATURES = [
    *("sidecars.enabled", "ingress.enabled", "ingress.istioClass", "ambient.enabled", "ambient.machines"),
    *("telemetry.enabled", "globalDns.enabled"),
]


def wait_all_rolled_out() -> None:
    for cluster in clusters():
        wait_rolled_out(cluster)


@pytest.fixture(scope="package", autouse=True)
def default_values(few_pods: None) -> Iterator[None]:
    """The pods with a proxy keep running, but no test of this phase may use them."""
    values = ",".join(f"{name}=false" for name in FEATURES)
    with pytest.MonkeyPatch.context() as patch, ExitStack() as restore:
        patch.setattr(shop, "CLIENTS", [REMOTE_PLAIN])
        restore.callback(wait_all_rolled_out)
        for cluster in clusters():
            helm("upgrade", "isthmus", CHART, "--reuse-values", f"--set={values}", cluster=cluster)
            restore.callback(helm, "rollback", "isthmus", cluster=cluster)

        wait_all_rolled_out()
        wait_reachable("server", PLAIN, [REMOTE_PLAIN])
        yield

    for namespace in (PLAIN, MESHED, AMBIENT):
        wait_reachable("server", namespace, POD_CALLERS)
