"""Certificates of two minutes are renewed many times under load, and after all nodes were paused past their end."""

import base64
import json
import time
from pathlib import Path
from typing import Any

import pytest

from support.cli import problems, report
from support.components import AGENT, issue_short_certificates
from support.lab import AMBIENT, MESHED, SYSTEM, clusters, docker, kubectl, nodes, replace_pods, run, wait_for
from support.load import EACH_PROXY, load, wait_for_all

pytestmark = pytest.mark.usefixtures("all_pods", "load_pods")
LIFETIME_SECONDS, RENEWALS = 120, 4
SHORT_LIVED = {"agent_listener", "gateway", "envoy", "ambient_pod"}


def certificates() -> dict[str, Any]:
    return {row["kind"]: row for row in report("trust", "status")["certificates"]}


def kinds_with_a_short_valid_certificate() -> set[str]:
    return {kind for kind, row in certificates().items() if 0 < row["remaining_seconds"] <= LIFETIME_SECONDS}


@pytest.fixture(scope="module", autouse=True)
def short_certificates(all_pods: None, load_pods: None) -> None:
    issue_short_certificates(LIFETIME_SECONDS)
    # A node proxy keeps the certificate of a running pod until its renewal is due.
    replace_pods(AMBIENT, "server")


def test_renewals_fail_no_request() -> None:
    ends: dict[str, set[str]] = {kind: set() for kind in SHORT_LIVED}

    def least_renewals() -> int:
        for kind, row in certificates().items():
            ends.get(kind, set()).add(row["not_after"])
        time.sleep(LIFETIME_SECONDS / 2)
        return min(len(seen) for seen in ends.values()) - 1

    with load(EACH_PROXY) as results:
        wait_for(lambda: least_renewals() >= RENEWALS, True, seconds=(RENEWALS + 2) * LIFETIME_SECONDS)
        assert "certificate_ending" not in problems()
    assert not results.failures
    assert {"webhook", "machine"} <= certificates().keys()


def give_the_webhook_an_expired_certificate(directory: Path) -> None:
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", directory / "key")
    request = ("req", "-x509", "-days", "90", "-subj", "/O=test", "-addext", f"subjectAltName=DNS:{AGENT}.{SYSTEM}.svc", *key)
    files = {"1.crt": run("faketime", "-f", "-91d", "openssl", *request).stdout, "1.key": (directory / "key").read_text()}
    data = {name: base64.b64encode(text.encode()).decode() for name, text in files.items()}
    patch = json.dumps([{"op": "replace", "path": "/data", "value": data}])
    kubectl("-n", SYSTEM, "patch", "secret", "isthmus-webhook", "--type=json", "--patch", patch)


def test_everything_works_after_a_pause_past_the_end_of_the_certificates(tmp_path: Path) -> None:
    wait_for(lambda: kinds_with_a_short_valid_certificate() >= SHORT_LIVED, True)
    give_the_webhook_an_expired_certificate(tmp_path)

    all_nodes = [node for cluster in clusters() for node in nodes(cluster)]
    docker("pause", *all_nodes)
    try:
        time.sleep(LIFETIME_SECONDS * 1.5)
    finally:
        docker("unpause", *all_nodes)

    # The controllers of Kubernetes restart after they have lost their leases.
    awake = time.monotonic()
    wait_for_all(EACH_PROXY)
    print(f"all paths work {time.monotonic() - awake:.0f} s after the pause")

    wait_for(lambda: kinds_with_a_short_valid_certificate() >= SHORT_LIVED, True)
    replace_pods(MESHED, "server")
    wait_for(problems, {}, seconds=180)
