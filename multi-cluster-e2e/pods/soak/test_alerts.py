"""Each alert of the mesh fires on a planted fault, with its real waiting time.

All faults exist at once, because each alert takes minutes. They also give all panels of the Grafana dashboards their data.
"""

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest
import yaml

from support.callers import LOCAL, LOCAL_PLAIN, REMOTE
from support.lab import DEPLOY, MESHED, SYSTEM, applied, docker, proxy_status, stopped, wait_for
from support.observability import IMPORTED, SERVER, STORE, query
from support.resources import resource

RULES = yaml.safe_load((DEPLOY / "alerts/mesh.yaml").read_text())["groups"][0]["rules"]
TO_SERVER = f'cluster="west", destination_service="{SERVER}"'
# The labels with which each alert must name its fault.
EXPECTED = [
    ("IsthmusSuccessRateLow", TO_SERVER),
    ("IsthmusErrorBudgetBurn", TO_SERVER),
    ("IsthmusLatencyHigh", TO_SERVER),
    ("IsthmusRetryAmplification", f'cluster="west", envoy_cluster_name=~"local/{MESHED}/server_.*"'),
    ("IsthmusMtlsCoverageLow", f'cluster="west", destination_workload_namespace="{MESHED}"'),
    ("IsthmusSidecarRestarting", f'cluster="east", namespace="{STORE}", pod=~"web-.*"'),
    ("IsthmusConfigApplySlow", 'cluster="east"'),
    ("IsthmusTelemetryDropped", f'cluster="east", namespace="{MESHED}", cause="series_limit"'),
    ("IsthmusTelemetryDropped", f'cluster="west", namespace="{STORE}", cause="collector"'),
    ("IsthmusEgressBlocked", 'cluster="east", source_workload="client"'),
    ("IsthmusControlPlaneDown", ""),
]
# In a range for documentation. The sidecar blocks it, and the lab would drop it.
UNKNOWN_ADDRESS = "192.0.2.1"


def fires(alert: str, labels: str) -> bool:
    return bool(query(f'ALERTS{{alertname="{alert}", alertstate="firing", {labels}}}'))


def signal_proxy(namespace: str, app: str, signal: str) -> None:
    container = proxy_status(namespace, app, "containerID", "east")
    docker("exec", "east-control-plane", "ctr", "-n", "k8s.io", "task", "kill", "-s", signal, container.split("//")[1])


@pytest.fixture(scope="module", autouse=True)
def faults(observed_pods: None) -> Iterator[None]:
    # The traffic of earlier tests counts for five minutes.
    wait_for(lambda: [expected for expected in EXPECTED if fires(*expected)], [], 330)
    route = {
        "route": [{"destination": {"host": "server"}}],
        "retries": {"attempts": 3, "retryOn": "5xx"},
        "fault": {"delay": {"fixedDelay": "2s", "percentage": {"value": 100}}},
    }
    unbounded = {"match": {"metric": "REQUEST_COUNT"}, "tagOverrides": {"time": {"value": "request.time"}}}
    in_east = [
        resource("Telemetry", "fault", metrics=[{"overrides": [unbounded]}]),
        resource("Sidecar", "fault", outboundTrafficPolicy={"mode": "REGISTRY_ONLY"}),
    ]
    with ExitStack() as stack:
        stack.enter_context(applied(resource("VirtualService", "fault", hosts=["server"], http=[route])))
        stack.enter_context(stopped("observability", "deployment/jaeger", "east"))
        stack.enter_context(LOCAL.during("repeat", [["status", SERVER, "/status/500"]] * 4 + [["greeting", SERVER]]))
        stack.enter_context(LOCAL_PLAIN.during("repeat", [["status", SERVER], ["greeting", SERVER]]))
        signal_proxy(STORE, "web", "SIGKILL")
        # This proxy accepts its change late.
        signal_proxy(MESHED, "client", "SIGSTOP")
        stack.enter_context(applied(*in_east, cluster="east"))
        wait_for(lambda: bool(query('max_over_time(up{cluster="east", pod=~"client-.*"}[15s]) == 0')), True)
        signal_proxy(MESHED, "client", "SIGCONT")
        stack.enter_context(REMOTE.during("repeat", [["statuses", IMPORTED, "/", 40], ["greeting", UNKNOWN_ADDRESS]]))
        for cluster in ("east", "west"):
            stack.enter_context(stopped(SYSTEM, "statefulset/isthmus-server", cluster))
        yield


@pytest.mark.parametrize(("alert", "labels"), EXPECTED)
def test_alert_fires(alert: str, labels: str) -> None:
    wait_for(partial(fires, alert, labels), True, 300)


def test_each_alert_has_a_fault_and_each_indicator_has_data() -> None:
    assert {rule["alert"] for rule in RULES if "alert" in rule} <= {alert for alert, _ in EXPECTED}
    assert not [rule["record"] for rule in RULES if "record" in rule and not query(rule["record"])]


def test_each_query_of_the_dashboards_has_data() -> None:
    expressions = []
    for path in DEPLOY.glob("dashboards/mesh-*.json"):
        dashboard = json.loads(path.read_text())
        expressions += [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
        for variable in dashboard["templating"]["list"][1:]:
            series, label = variable["query"]["query"].removeprefix("label_values(").removesuffix(")").rsplit(", ", 1)
            assert any(value for (value,) in query(re.sub(r"\$\w+", ".*", series), label)), variable
    filled = [re.sub(r"\$\w+", ".*", expression.replace("$__rate_interval", "1m")) for expression in expressions]
    assert filled and not [expression for expression in filled if not query(expression)]
