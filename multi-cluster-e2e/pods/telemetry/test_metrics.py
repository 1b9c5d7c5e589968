"""The standard metrics and access logs of real pods."""

import re
import subprocess
from collections import Counter
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_PLAIN, REMOTE, REMOTE_PLAIN
from support.lab import DEPLOY, MESHED, applied, host, kubectl, pod_field, run, wait_for
from support.observability import IMPORTED, SERVER, counts, scrape, send
from support.resources import INGRESS, policy

pytestmark = pytest.mark.usefixtures("sidecar_pods")
PEERS = ("source_workload", "source_cluster", "destination_workload", "destination_cluster", "destination_service")


@pytest.fixture
def status() -> int:
    """No earlier request to the server has had this status."""
    pages = scrape("west", "app in (client,server)") + scrape("east", "app=client")
    return next(status for status in range(460, 500) if f'response_code="{status}"' not in pages)


def test_both_reporters_count_requests_across_clusters(status: int) -> None:
    for caller, target, count in [
        (LOCAL, SERVER, 400),
        (REMOTE, IMPORTED, 300),
        (LOCAL_PLAIN, SERVER, 200),
        (REMOTE_PLAIN, IMPORTED, 100),
    ]:
        send(caller, target, status, count)
    local, remote = ("client", "west", "server", "west", SERVER), ("client", "east", "server", "west", IMPORTED)

    def requests(cluster: str, app: str, reporter: str, *more: str) -> Counter[tuple[str, ...]]:
        page = scrape(cluster, f"app={app}")
        return counts(page, "istio_requests_total", *PEERS, *more, response_code=str(status), reporter=reporter)

    wait_for(partial(requests, "west", "client", "source"), {local: 400})
    wait_for(partial(requests, "east", "client", "source"), {remote: 300})
    expected = {
        (*local, "mutual_tls"): 400,
        (*remote, "mutual_tls"): 300,
        ("unknown", "unknown", "server", "west", SERVER, "none"): 200,
        ("unknown", "east", "server", "west", IMPORTED, "mutual_tls"): 100,
    }
    wait_for(partial(requests, "west", "server", "destination", "connection_security_policy"), expected)


def test_ingress_gateway_is_the_source_of_its_requests(status: int) -> None:
    send(LOCAL_PLAIN, host(INGRESS), status, 50)

    def requests(selector: str) -> Counter[tuple[str, ...]]:
        return counts(scrape("west", selector), "istio_requests_total", *PEERS, response_code=str(status))

    for selector in ("app=server", "gateway.networking.k8s.io/gateway-name=edge"):
        wait_for(partial(requests, selector), {(INGRESS, "west", "server", "west", SERVER): 50})


def test_both_reporters_count_connections_and_bytes() -> None:
    def totals() -> list[int]:
        pages = scrape("east", "app=client"), scrape("west", "app=server")
        metrics = ("connections_opened", "connections_closed", "sent_bytes")
        wanted = {"source_workload": "client", "source_cluster": "east", "destination_workload": "server"}
        return [counts(page, f"istio_tcp_{metric}_total", **wanted)[()] for page in pages for metric in metrics]

    before = totals()
    size = sum(len(REMOTE.call("greeting", IMPORTED)) for _ in range(3))
    wait_for(lambda: [now - then for now, then in zip(totals(), before, strict=True)], [3, 3, size] * 2)


def test_prometheus_parses_the_page_under_strict() -> None:
    promtool = f"{run(DEPLOY / 'setup/prometheus.sh').stdout.strip()}/promtool"
    send(LOCAL, SERVER, 200, 1)
    with applied(policy("PeerAuthentication", mtls={"mode": "STRICT"})):
        wait_for(lambda: LOCAL_PLAIN.call("status", SERVER) == 200, False)
        page = scrape("west", "app=server")
    result = subprocess.run([promtool, "check", "metrics"], input=page, text=True, capture_output=True, check=False)
    # 3 means only remarks on style, such as missing help texts.
    assert "istio_requests_total{" in page and result.returncode in (0, 3), result.stderr


def test_telemetry_enables_filtered_access_logs() -> None:
    rule = {"providers": [{"name": "envoy"}], "filter": {"expression": "response.code == 409"}}

    def logged() -> set[str]:
        for status in (200, 409):
            send(LOCAL, SERVER, status, 1)
        log = kubectl("-n", MESHED, "logs", pod_field(MESHED, "server", "metadata.name"), "-c", "isthmus-proxy")
        return set(re.findall(r'^\[.*\] "GET /status/\d+ HTTP/1.1" (\d+) ', log, re.MULTILINE))

    with applied(policy("Telemetry", accessLogging=[rule])):
        wait_for(logged, {"409"})
