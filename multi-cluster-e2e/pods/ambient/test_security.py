"""What ambient mode guarantees beside the policy matrix."""

import json
import re
import uuid
from functools import partial

import pytest

from support.ambient import IMPORT, SERVER, condition, node_proxies, page, reaches, strict, system
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.lab import AMBIENT, MESHED, PLAIN, POOL, WORKER, applied, docker, host, kubectl, pod_field, run, wait_for, wait_ready
from support.observability import edges
from support.resources import container, deployment, resource
from workload import HTTP

pytestmark = pytest.mark.usefixtures("all_pods")
IDLE = ["sleep", "infinity"]


def test_packets_between_nodes_have_no_plaintext() -> None:
    sniffer = deployment("sniffer", PLAIN, container(command=IDLE, securityContext={"runAsUser": 0}))
    sniffer["spec"]["template"]["spec"]["hostNetwork"] = True
    secret, control = uuid.uuid4().hex, uuid.uuid4().hex
    in_sniffer = ["-n", PLAIN, "exec", "deployment/sniffer", "--"]
    with applied(sniffer):
        wait_ready(PLAIN, "sniffer")
        seen = POOL.submit(kubectl, *in_sniffer, "python3", "-m", "workload.sniff", secret, control)
        wait_for(lambda: "listening" in kubectl(*in_sniffer, "ls", "/tmp"), True)
        targets = [SERVER, IMPORT, pod_field(AMBIENT, "server", "status.podIP"), host("server", MESHED)]
        for caller, target in [
            *((LOCAL_AMBIENT, target) for target in targets),
            (LOCAL, SERVER),
            (LOCAL, host("server")),
            (REMOTE_AMBIENT, IMPORT),
        ]:
            assert caller.call("command", target, secret) == f"{secret}\n"
        LOCAL_PLAIN.call("command", SERVER, control)
        assert seen.result(30).split() == [control]


def test_ipv6_is_redirected_too() -> None:
    address, spec = (
        pod_field(AMBIENT, "server", "status.podIPs[1].ip"),
        {"selector": {"app": "server"}, "ports": [{"port": HTTP}]},
    )
    assert ":" in address

    def reached() -> list[bool]:
        return [reaches(caller, target) for caller in (LOCAL_AMBIENT, LOCAL_PLAIN) for target in (address, host("six", AMBIENT))]

    with applied(resource("Service", "six", AMBIENT, ipFamilies=["IPv6"], **spec)):
        wait_for(reached, [True] * 4)
        with applied(strict()):
            wait_for(reached, [True, True, False, False])


def test_policy_closes_only_the_connections_that_it_forbids() -> None:
    deny = resource(
        "AuthorizationPolicy", "east", AMBIENT, action="DENY", rules=[{"from": [{"source": {"principals": ["east.lab/*"]}}]}]
    )
    with LOCAL_AMBIENT.during("hold", SERVER) as allowed, REMOTE_AMBIENT.during("hold", IMPORT) as denied, applied(deny):
        assert denied.result(30) == "closed"
    assert allowed.result() == "open"


def test_probes_see_the_application_although_all_clients_are_denied() -> None:
    def probed(name: str, **action: object) -> dict[str, object]:
        probe = {**action, "periodSeconds": 1, "timeoutSeconds": 10}
        return deployment(name, AMBIENT, container(readinessProbe=probe, ports=[{"name": "web", "containerPort": HTTP}]))

    deny = resource("AuthorizationPolicy", "none", AMBIENT, action="ALLOW")
    with applied(strict(), deny, probed("closed", tcpSocket={"port": 1234}), probed("open", httpGet={"port": "web"})):
        wait_ready(AMBIENT, "open")
        wait_for(lambda: "1234: connect: connection refused" in kubectl("-n", AMBIENT, "get", "events"), True)
        assert condition(AMBIENT, "closed", "Ready") == "False"


def test_pod_on_the_same_bridge_is_not_taken_for_the_kubelet() -> None:
    exposed = resource(
        "Service", "exposed", AMBIENT, type="NodePort", selector={"app": "server"}, ports=[{"port": HTTP, "nodePort": 30880}]
    )
    targets = [("status.podIP", HTTP), ("status.hostIP", 30880)]
    calls = json.dumps([(0, "calls.status_with_ttl", pod_field(AMBIENT, "server", field), port, 255) for field, port in targets])

    def answered() -> int:
        return kubectl(
            "-n", PLAIN, "exec", "-i", "deployment/server", "--", "python3", "-m", "workload.client", stdin=calls
        ).count("200 OK")

    with applied(exposed):
        wait_for(answered, 2)
        with applied(strict()):
            wait_for(answered, 0)


def test_policy_for_http_denies_and_says_why() -> None:
    tokens = resource(
        "RequestAuthentication", "tokens", AMBIENT, jwtRules=[{"issuer": "a", "jwksUri": f"https://{SERVER}:1/keys"}]
    )
    with applied(tokens):
        wait_for(lambda: reaches(LOCAL_AMBIENT, SERVER), False)
        assert LOCAL_AMBIENT.call("command", SERVER, "ping") == "ping\n"
        reason = f"RequestAuthentication {AMBIENT}/tokens needs a waypoint or a sidecar"
        check = ["authz", "check", "--context", "kind-west", "--from", f"{AMBIENT}/default", "--to", f"server.{AMBIENT}"]
        assert reason in run("isthmus", *check, check=False).stdout
        assert reason in system("logs", "--tail=50", node_proxies()[0])
        wait_for(lambda: "does not read HTTP" in kubectl("-n", AMBIENT, "get", "events"), True)


def test_server_reports_the_remote_workload() -> None:
    wait_for(lambda: reaches(REMOTE_AMBIENT, IMPORT), True)
    labels = [
        f'source_principal="spiffe://east.lab/ns/{AMBIENT}/sa/default"',
        'source_workload="client"',
        'destination_workload="server"',
        '="mutual_tls"',
    ]
    opened = [line for line in page("metrics").splitlines() if line.startswith("istio_tcp_connections_opened_total")]
    assert any(all(label in line for label in labels) and not line.endswith(" 0") for line in opened)
    proxies = json.loads(run("isthmus", "proxy", "status", "--context", "kind-west", "-o", "json").stdout)["proxies"]
    assert [proxy["synced"] for proxy in proxies if proxy["name"].startswith("kube-system/isthmus-node-")] == [True, True]


def test_service_graph_names_ambient_workloads() -> None:
    wait_for(lambda: reaches(REMOTE_AMBIENT, IMPORT) and ("client@east", "server@west") in edges(), True)


def test_reset_arrives_as_a_reset() -> None:
    for caller, target in [(LOCAL_PLAIN, host("server", PLAIN)), (LOCAL_AMBIENT, SERVER), (REMOTE_AMBIENT, IMPORT)]:
        assert "ConnectionResetError" in caller.call("command", target, "reset")["error"]


def test_data_arrives_before_the_reset() -> None:
    between_gateways = REMOTE_PLAIN, host("server", PLAIN, "clusterset")
    for caller, target in [(LOCAL_PLAIN, host("server", PLAIN)), (LOCAL_AMBIENT, SERVER), between_gateways]:
        assert caller.call_all([("calls.command", target, "reset full")] * 50, 0.01) == ["full\n"] * 50, str(caller)


def test_connections_of_two_pods_share_sessions() -> None:
    def sources() -> list[str]:
        lines = [line for line in system("logs", node_proxies()[0]).splitlines() if re.search(r"bytes_received\W+778\b", line)]
        return re.findall(r"source\W+([\d.]+:\d+)", "".join(lines))

    before = len(sources())
    LOCAL_AMBIENT.call_all([("calls.command", SERVER, "x" * 777)] * 50, 0)
    wait_for(lambda: len(sources()), before + 50)
    assert len(set(sources()[before:])) < 10


def test_fake_network_policy_keeps_its_meaning() -> None:
    """The lab's CNI enforces no NetworkPolicies. As with one, the node lets only one client open connections to one port."""

    def allow(caller: Caller) -> None:
        server, client = pod_field(AMBIENT, "server", "status.podIP"), pod_field(caller.namespace, "client", "status.podIP")
        rules = f"ct state established accept; ip saddr {client} tcp dport {HTTP} accept; ip daddr {server} reject"
        chain = f"chain ingress {{ type filter hook forward priority 0; {rules}; }}"
        docker("exec", WORKER, "nft", f"add table fake; delete table fake; table fake {{ {chain}; }}")

    def reaches_command_port(caller: Caller) -> bool:
        return "error" not in caller.call("command", SERVER, "ping")

    try:
        with LOCAL_AMBIENT.during("load", SERVER, True) as established:
            for allowed, denied in [(LOCAL_AMBIENT, LOCAL_PLAIN), (LOCAL_PLAIN, LOCAL_AMBIENT)]:
                allow(allowed)
                # The open connection keeps its session, which must not carry new ones.
                wait_for(partial(reaches, denied, SERVER), False)
                assert reaches(allowed, SERVER)
                # The session of an earlier test can be in its two seconds without a check.
                wait_for(partial(reaches_command_port, allowed), False)
        assert list(established.result()) == ["200"]
    finally:
        docker("exec", WORKER, "nft", "delete table fake")
