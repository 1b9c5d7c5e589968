"""Runs the commands of docs/tasks/canary.md: an unchanged Flagger promotes a good version and rolls back a bad one."""

from pathlib import Path

import pytest

from support.guides import commands
from support.lab import ROOT, kubectl, run
from support.observability import STORE, sums

pytestmark = pytest.mark.usefixtures("collectors")


def test_flagger_promotes_a_good_version_and_rolls_back_a_bad_one(tmp_path: Path) -> None:
    for line in commands("tasks/canary.md", tmp_path, {"deploy/kind/": f"{ROOT}/deploy/kind/"}):
        run("sh", "-c", line)
    variables = kubectl("-n", STORE, "get", "deployment/stock-primary", "-o", "jsonpath={..env[*].name}")
    assert variables == "RELEASE"
    log = kubectl("-n", "default", "logs", "deployment/flagger")
    assert "advancement success rate" in log, "Flagger must see the failures, and not only lack data"
    failed = sums(
        'istio_requests_total{source_workload="orders", reporter="source", response_code="500"}', "destination_workload"
    )
    assert set(failed) == {("stock",)}
