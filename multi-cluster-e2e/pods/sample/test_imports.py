"""What a pod without a proxy sees of other clusters. These tests also run in the lab of `make kind`."""

import sys
from functools import partial
from ipaddress import ip_address

import pytest

from support.components import AGENT, gateway_port
from support.lab import (
    HERE,
    POOL,
    STATE,
    SYSTEM,
    apply,
    clusters,
    host,
    kubectl,
    node_address,
    pod_field,
    replace_pods,
    run,
    wait_for,
)
from support.resources import resource
from support.sample import DEMO, ECHO, FAILED, answers, check_udp, dig, imported, shell

pytestmark = [pytest.mark.smoke, pytest.mark.usefixtures("sample_pods")]
demo = partial(kubectl, "-n", DEMO)


def cluster_ip(service: str, cluster: str = "east") -> str:
    address = demo("get", f"service/{service}-clusterset", "-o", "jsonpath={.spec.clusterIP}", cluster=cluster)
    return str(ip_address(address))


def wait_unreachable(name: str, address: str) -> None:
    wait_for(partial(dig, name), ["NXDOMAIN"])
    wait_for(partial(answers, address, 1, seconds=2), {FAILED})


def test_dns_resolves_imports() -> None:
    for cluster in clusters():
        wait_for(partial(dig, ECHO, cluster=cluster), [cluster_ip("echo", cluster)])
    assert dig(f"_http._tcp.{ECHO}", "SRV")[0].endswith(f" 80 {ECHO}.")
    assert dig(imported("nosuch")) == ["NXDOMAIN"]
    assert dig(host("caller", DEMO)) == [demo("get", "service/caller", "-o", "jsonpath={.spec.clusterIP}", cluster="east")]

    exporter = clusters()[-1]
    wait_for(
        partial(dig, imported("nodes"), cluster=exporter), sorted(pod_field(DEMO, "nodes", "status.podIP", exporter).split())
    )
    for pod in ("nodes-0", "nodes-1"):
        for name in (f"{pod}.{exporter}.{imported('nodes')}", host(f"{pod}-{exporter}.nodes-clusterset", DEMO)):
            wait_for(partial(answers, f"{name}:8080", 3, "pod"), {pod})


def test_pod_without_a_proxy_reaches_another_cluster() -> None:
    assert answers(ECHO) == answers(cluster_ip("echo")) == answers(host("echo-clusterset", DEMO)) == {"west"}


def test_udp_reaches_another_cluster() -> None:
    check_udp(100)


def test_export_creates_an_import_in_each_cluster() -> None:
    for condition in ("Valid", "Ready"):
        demo("wait", f"--for=condition={condition}", "serviceexport/echo")
    fields = "jsonpath={.spec.type} {.spec.ips[0]} {.status.clusters[*].cluster}"
    for cluster in clusters():
        expected = f"ClusterSetIP {cluster_ip('echo', cluster)} west"
        wait_for(partial(demo, "get", "serviceimport/echo", "-o", fields, cluster=cluster), expected)
        assert (
            demo("get", "clusterproperty/cluster.clusterset.k8s.io", "-o", "jsonpath={.spec.value}", cluster=cluster) == cluster
        )


def test_requests_fail_over_and_return() -> None:
    def is_local() -> bool:
        seen = answers(imported("whoami"), 5)
        assert FAILED not in seen
        return seen == {"east"}

    in_pod = partial(demo, "exec", "deployment/whoami", "--", cluster="east")
    wait_for(partial(answers, imported("whoami"), 20), {"east"})
    in_pod("touch", "/tmp/not-ready")
    try:
        wait_for(is_local, False)
    finally:
        in_pod("rm", "/tmp/not-ready")
    wait_for(is_local, True)


def test_service_is_unreachable_outside_of_its_scope() -> None:
    reports, annotate = imported("reports"), partial(demo, "annotate", "--overwrite", "serviceexport/reports")
    assert dig(imported("private")) == dig(reports) == ["NXDOMAIN"]
    annotate("isthmus.dev/scope=east")
    try:
        wait_for(partial(answers, reports, 1), {"west"})
        address = cluster_ip("reports")
    finally:
        annotate(f"isthmus.dev/scope={clusters()[-1]}")
    wait_unreachable(reports, address)


def test_gateway_rejects_untrusted_clients() -> None:
    connect = (
        r"printf 'GET / HTTP/1.0\r\n\r\n' | timeout 20 openssl s_client -quiet -verify_quiet -alpn istio"
        f" -connect {node_address('west')}:{gateway_port()} -servername outbound_.80_._.{ECHO}"
    )
    assert "alert certificate required" in shell(f"{connect} 2>&1 || true")
    identity = "-subj / -addext subjectAltName=URI:spiffe://east.lab/isthmus/gateway"
    shell(f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes {identity} -keyout /tmp/key -out /tmp/cert")
    self_signed = shell(f"{connect} -cert /tmp/cert -key /tmp/key 2>&1 || true")
    assert " alert " in self_signed and "200 OK" not in self_signed


def test_deleted_export_is_unreachable() -> None:
    address = cluster_ip("echo")
    demo("delete", "serviceexport/echo")
    try:
        wait_unreachable(ECHO, address)
    finally:
        apply(resource("ServiceExport", "echo", DEMO))
    wait_for(partial(answers, ECHO), {"west"})


def test_reference_lists_all_served_metrics() -> None:
    result = run(sys.executable, HERE.parent / "reference/generate.py", "--check", "--lab", STATE / "bin", check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.slow
def test_agent_rollout_fails_no_request_and_no_admission() -> None:
    rollout = POOL.submit(replace_pods, SYSTEM, AGENT, "east")
    while not rollout.done():
        assert answers(ECHO) == {"west"}
        kubectl("run", "new", "--image=none", "--labels=isthmus.dev/inject=enabled", "--dry-run=server", cluster="east")
    rollout.result()
