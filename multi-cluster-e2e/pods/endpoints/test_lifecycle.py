"""Probes, and endpoints that come and go."""

import json
import time
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_PLAIN, PLAIN_AND_SIDECAR, REMOTE, REMOTE_PLAIN
from support.cli import problems
from support.lab import MESHED, PLAIN, Json, applied, apply, host, kubectl, pod_field, replace_pods, wait_for, wait_ready
from support.resources import INGRESS, container, deployment, resource, server, wait_reachable
from workload import GRPC_GO, HTTP, HTTPS, PAUSE_SECONDS, TCP

pytestmark = pytest.mark.usefixtures("sidecar_pods")
IMPORTED_PLAIN = host("server", PLAIN, "clusterset")
# For each user, and all sidecars have the same one.
DEFAULT_INOTIFY_INSTANCES = 128
# Prints the sidecar's answers to the first probe of its pod. The arguments are the address of the pod and the probed port.
PROBE_BEFORE_AND_AFTER_LISTEN = """
import http.client, socket, sys

def probe():
    connection = http.client.HTTPConnection(sys.argv[1], 15100)
    connection.request("GET", "/")
    print(connection.getresponse().status)

probe()
with socket.create_server(("", int(sys.argv[2]))):
    probe()
"""


def get(path: str, **more: object) -> Json:
    return {"httpGet": {"port": HTTP, "path": path, **more}}


# Each probe, and whether it succeeds.
PROBES = {
    "redirect": (get("/redirect//status/200"), True),
    "redirect-to-error": (get("/redirect//status/500"), False),
    "redirect-loop": (get("/redirect"), False),
    "redirect-to-other-host": (get("/redirect/http://other.invalid/status/500"), True),
    "redirect-to-tls": (get(f"/redirect/https://POD:{HTTPS}/status/200"), True),
    "redirect-to-tls-error": (get(f"/redirect/https://POD:{HTTPS}/status/500"), False),
    "odd-path": (get("a b/$(POD_IP)'?c=d"), True),
    "default-host": (get(f"/host/:{HTTP}"), True),
    "own-host": (get("/host/shop", httpHeaders=[{"name": "Host", "value": "shop"}]), True),
    "many-headers": (get("/headers/200x1"), True),
    "large-body": (get("/download/5000000"), True),
    "tls": (get("/", port=HTTPS, scheme="HTTPS"), True),
    "open-port": ({"tcpSocket": {"port": TCP}}, True),
    "closed-port": ({"tcpSocket": {"port": 1}}, False),
    "grpc": ({"grpc": {"port": GRPC_GO, "service": "0s"}}, True),
    "grpc-error": ({"grpc": {"port": GRPC_GO, "service": "unknown"}}, False),
}


def test_probes_have_the_same_results_with_a_sidecar() -> None:
    def wrong(namespace: str) -> list[str]:
        ready = {
            one["name"]: one["ready"] for one in json.loads(pod_field(namespace, "probed", "status.containerStatuses") or "[]")
        }
        return [name for name, (_, succeeds) in PROBES.items() if ready.get(name) != succeeds]

    timing = {"periodSeconds": 3, "timeoutSeconds": 3}
    probed = [
        container(name, command=["sleep", "infinity"], readinessProbe=probe | timing) for name, (probe, _) in PROBES.items()
    ]
    strict = resource("PeerAuthentication", "test", mtls={"mode": "STRICT"})
    with applied(strict, *(deployment("probed", namespace, container(), *probed) for namespace in (PLAIN, MESHED))):
        for namespace in (PLAIN, MESHED):
            wait_for(partial(wrong, namespace), [], seconds=90)


def test_tcp_probe_passes_as_soon_as_its_port_is_open() -> None:
    probed = container(command=["sleep", "infinity"], readinessProbe={"tcpSocket": {"port": TCP}})
    with applied(deployment("opening", MESHED, probed)):
        wait_for(partial(pod_field, MESHED, "opening", "status.containerStatuses[0].started"), "true", seconds=90)
        address = pod_field(MESHED, "opening", "status.podIP")
        command = ("python3", "-c", PROBE_BEFORE_AND_AFTER_LISTEN, address, str(TCP))
        assert kubectl("-n", MESHED, "exec", "deployment/opening", "-c", "app", "--", *command).split() == ["503", "200"]


def with_access_to_sidecar(name: str) -> Json:
    """A Deployment whose application can send signals to Envoy."""
    pods = deployment(name, MESHED, container(command=["sleep", "infinity"], securityContext={"runAsUser": 0}))
    pods["spec"]["template"]["spec"]["shareProcessNamespace"] = True
    return pods


def test_check_names_a_killed_sidecar() -> None:
    with applied(with_access_to_sidecar("killed")):
        wait_ready(MESHED, "killed")
        assert "sidecar_killed" not in problems()

        # The times in the status of a container are whole seconds.
        kubectl("-n", MESHED, "exec", "deployment/killed", "-c", "app", "--", "sh", "-c", "sleep 1; pkill -KILL -x envoy")
        pod = pod_field(MESHED, "killed", "metadata.name")
        wait_for(lambda: f"{MESHED}/{pod}" in problems().get("sidecar_killed", ""), True)
    wait_for(lambda: "sidecar_killed" in problems(), False)


@pytest.mark.slow
def test_pod_is_ready_with_a_slow_sidecar_but_not_with_a_hung_one() -> None:
    ready = partial(pod_field, MESHED, "hung", 'status.conditions[?(@.type=="Ready")].status')
    with applied(with_access_to_sidecar("hung")):
        wait_for(ready, "True")
        kubectl("-n", MESHED, "exec", "deployment/hung", "-c", "app", "--", "pkill", "-STOP", "-x", "envoy")
        time.sleep(18)
        assert ready() == "True"
        wait_for(ready, "False")


def test_last_pod_serves_while_it_terminates() -> None:
    name = host("last", domain="clusterset")
    with applied(*server("last", grace_seconds=40, lifecycle={"preStop": {"sleep": {"seconds": 40}}})):
        wait_reachable("last")
        with REMOTE.during("hold", name) as meshed, REMOTE_PLAIN.during("hold", name) as plain:
            kubectl("-n", MESHED, "scale", "deployment/last", "--replicas=0")
            query = ("-l", "kubernetes.io/service-name=last", "-o", "jsonpath={..terminating}")
            wait_for(lambda: kubectl("-n", MESHED, "get", "endpointslices", *query), "true")
            assert [caller.call("status", name) for caller in PLAIN_AND_SIDECAR] + [LOCAL.call("status", host("last"))] == [
                200
            ] * 5
    assert (meshed.result(), plain.result()) == ("open", "open")


def test_sidecar_follows_topology_hints_as_kube_proxy_does() -> None:
    def endpoints(zones: str) -> Json:
        addresses = [pod_field(namespace, "server", "status.podIP") for namespace in (PLAIN, MESHED)]
        hinted = [
            {"addresses": [address], "hints": {"forZones": [{"name": zone}]}}
            for address, zone in zip(addresses, zones, strict=True)
        ]
        manifest = resource("EndpointSlice", "zoned") | {"addressType": "IPv4", "ports": ports, "endpoints": hinted}
        manifest["metadata"]["labels"] = {"kubernetes.io/service-name": "zoned"}
        return manifest

    ports = [{"name": "http", "port": HTTP}]
    first, second = (pod_field(namespace, "server", "metadata.name") for namespace in (PLAIN, MESHED))
    referrers = {"from": [{"group": "", "kind": "Service", "namespace": MESHED}]}
    grant = resource("ReferenceGrant", "zoned", PLAIN, to=[{"group": "", "kind": "Pod"}], **referrers)
    kubectl("label", "nodes", "--all", "--overwrite", "topology.kubernetes.io/zone=a")
    try:
        with applied(grant, resource("Service", "zoned", ports=ports, trafficDistribution="PreferClose"), endpoints("ab")):
            for zones, expected in (("ab", [first]), ("ba", [second]), ("bc", sorted([first, second]))):
                apply(endpoints(zones))
                wait_for(lambda: [caller.call("pods", host("zoned")) for caller in (LOCAL_PLAIN, LOCAL)], [expected] * 2)
    finally:
        kubectl("label", "nodes", "--all", "topology.kubernetes.io/zone-")


@pytest.mark.slow
def test_slow_readers_stall_no_other_connection() -> None:
    with REMOTE_PLAIN.during("stall", IMPORTED_PLAIN, 330), REMOTE_PLAIN.during("load", IMPORTED_PLAIN, False) as requests:
        time.sleep(PAUSE_SECONDS)
    assert list(requests.result()) == ["200"], requests.result()


@pytest.mark.slow
def test_replaced_ingress_gateway_drains_its_connections() -> None:
    with LOCAL_PLAIN.during("load", host(INGRESS), True) as requests:
        replace_pods(MESHED, INGRESS)
    assert list(requests.result()) == ["200"], requests.result()


def test_sixty_sidecars_fit_into_the_default_inotify_limit() -> None:
    assert 60 * LOCAL.in_sidecar_process("ls -l fd/").count("inotify") <= DEFAULT_INOTIFY_INSTANCES
