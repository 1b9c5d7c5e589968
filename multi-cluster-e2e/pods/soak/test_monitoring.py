"""What Prometheus, Jaeger and `isthmus top` show for known traffic."""

import uuid
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_PLAIN, REMOTE, REMOTE_PLAIN
from support.lab import MESHED, PLAIN, Json, applied, host, wait_for, wait_ready
from support.observability import IMPORTED, STORE, clients_of, edges, get, send, sums
from support.resources import resource, server
from workload import HTTP

pytestmark = pytest.mark.usefixtures("observed_pods")


def test_requests_are_counted_exactly() -> None:
    name = f"counted-{uuid.uuid4().hex[:6]}"
    imported, statuses = host(name, domain="clusterset"), {200: 800, 404: 100, 500: 100}
    with applied(*server(name)):
        wait_ready(MESHED, name)
        # On a TCP port, so that no request is counted.
        for caller in (LOCAL, REMOTE, REMOTE_PLAIN):
            wait_for(partial(caller.call, "greeting", imported), "hello\n")
        for caller, target in [(LOCAL, host(name)), (REMOTE, imported)]:
            for status, count in statuses.items():
                send(caller, target, status, count)
        expected = {
            (reporter, cluster, str(status)): count
            for reporter in ("source", "destination")
            for cluster in ("east", "west")
            for status, count in statuses.items()
        }
        selector = f'{{source_workload="client", destination_workload="{name}", destination_cluster="west"}}'
        for metric in ("istio_requests_total", "istio_request_duration_milliseconds_count"):
            wait_for(partial(sums, metric + selector, "reporter", "source_cluster", "response_code"), expected)

        def served() -> dict[str, tuple[int, int, str]]:
            return {client: (edge["total"], edge["failed_share"], edge["security"]) for client, edge in clients_of(name).items()}

        send(LOCAL_PLAIN, host(name), 200, 30)
        send(REMOTE_PLAIN, imported, 200, 20)
        # The graph also counts the first connections.
        meshed = {f"{MESHED}/client@{cluster}": (1001, 100_000 // 1001, "mtls") for cluster in ("east", "west")}
        # The server's sidecar reports the clients without a proxy, and cannot name their workloads.
        unnamed = {"/@": (30, 0, "plaintext"), "/@east": (21, 0, "gateway")}
        wait_for(served, meshed | unnamed)


def test_east_west_gateways_count_for_pods_without_a_sidecar() -> None:
    name = f"plain-{uuid.uuid4().hex[:6]}"
    imported, greeting = host(name, PLAIN, "clusterset"), REMOTE.call("greeting", IMPORTED)
    with applied(*server(name, PLAIN)):
        wait_ready(PLAIN, name)
        for caller in (REMOTE, REMOTE_PLAIN):
            wait_for(partial(caller.call, "greeting", imported), greeting)
        selector = f'{{destination_service="{imported}", source_cluster="east", destination_cluster="west", response_flags="-"}}'
        for metric, value in [("connections_opened", 1), ("connections_closed", 1), ("sent_bytes", len(greeting))]:
            expected = {(reporter, client): value for reporter in ("source", "destination") for client in ("client", "unknown")}
            wait_for(partial(sums, f"istio_tcp_{metric}_total{selector}", "reporter", "source_workload"), expected)
        wait_for(
            lambda: {client: edge["security"] for client, edge in clients_of(name).items()},
            {f"{MESHED}/client@east": "gateway", f"{PLAIN}/client@east": "gateway"},
        )


def test_metrics_of_the_application_are_merged_under_strict() -> None:
    pods, service, _ = server("merged")
    pods["spec"]["template"]["metadata"]["annotations"] = {"prometheus.io/scrape": "true", "prometheus.io/port": str(HTTP)}
    strict = resource("PeerAuthentication", "merged", selector=pods["spec"]["selector"], mtls={"mode": "STRICT"})
    with applied(strict, pods, service):
        wait_for(partial(LOCAL.call, "status", host("merged")), 200)
        assert LOCAL_PLAIN.call("status", host("merged")) != 200
        wait_for(partial(sums, "orders_total"), {(): 5000})


def test_grpc_calls_have_their_status() -> None:
    REMOTE.call_all([("behaviors.grpc_error_with_trailers", IMPORTED)])
    series = 'istio_requests_total{request_protocol="grpc", source_cluster="east", grpc_response_status="5"}'
    wait_for(lambda: set(sums(series, "reporter")), {("source",), ("destination",)})


def test_graph_has_the_path_of_the_sample() -> None:
    path = [("public-isthmus@east", "web@east"), ("web@east", "orders@west"), ("orders@west", "stock@west")]
    wait_for(lambda: {pair: edge["security"] for pair, edge in edges("-n", STORE).items()}, dict.fromkeys(path, "mtls"), 120)
    assert all(edge["latency_micros"] and edge["bytes_per_second"] for edge in edges("-n", STORE).values())


def test_jaeger_has_one_trace_from_the_ingress_over_two_clusters() -> None:
    def chain(trace: Json) -> list[str]:
        """The spans from the root, each of which is the parent of the next."""
        children = {next((parent["spanID"] for parent in span["references"]), None): span for span in trace["spans"]}
        names, span = [], children.get(None)
        while span:
            tags = {tag["key"]: tag["value"] for tag in span["tags"]}
            names.append(f"{trace['processes'][span['processID']]['serviceName']}@{tags['istio.cluster_id']}")
            span = children.get(span["spanID"])
        return names

    expected = ["public-isthmus.store@east", *["web.store@east"] * 2, *["orders.store@west"] * 2, "stock.store@west"]
    wait_for(lambda: max(map(chain, get("jaeger-ui", "api/traces", service="stock.store", limit="100")), key=len), expected)
