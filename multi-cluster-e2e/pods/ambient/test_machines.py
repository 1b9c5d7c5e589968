"""What virtual machines do beside the transparency test and the policy matrix."""

import json
import re
import time
from functools import partial

import pytest

from support import machine
from support.ambient import reaches, strict
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_MACHINE, LOCAL_PLAIN, REMOTE
from support.lab import (
    MACHINE,
    MACHINE_APP,
    MACHINE_HOST,
    MESHED,
    PLAIN,
    address,
    applied,
    docker,
    host,
    kubectl,
    run,
    wait_for,
    wait_ready,
)
from support.observability import edges
from support.resources import policy, resource, server, waypoint
from workload import TCP

pytestmark = pytest.mark.usefixtures("all_pods")
SERVER, IMPORT = host("server", MACHINE), host("server", MACHINE, "clusterset")


def ready() -> str:
    selector = "kubernetes.io/service-name=server"
    return kubectl("-n", MACHINE, "get", "endpointslices", "-l", selector, "-o", "jsonpath={..conditions.ready}")


def wait_connected() -> None:
    wait_for(lambda: (reaches(LOCAL_MACHINE, host("server")), reaches(REMOTE, IMPORT)), (True, True), seconds=90)


def test_service_of_another_cluster_sees_the_machine() -> None:
    remote = server("far")
    assert "10.24" not in machine.shell("ip route")
    with applied(*remote, cluster="east"):
        wait_ready(MESHED, "far", "east")
        seen = partial(LOCAL_MACHINE.call, "seen", host("far", MESHED, "clusterset"), {})
        wait_for(lambda: f"URI=spiffe://west.lab/ns/{MACHINE}/sa/default" in json.dumps(seen()), True)
        wait_for(lambda: ("server@west", "far@east") in edges(), True)


def test_policy_denies_the_address_that_the_tunnel_hides() -> None:
    deny = policy(action="DENY", rules=[{"from": [{"source": {"ipBlocks": [address(MACHINE, "server")]}}]}])
    with LOCAL_MACHINE.during("hold", host("server")) as held, applied(deny):
        assert held.result(30) == "closed"
        assert (reaches(LOCAL_MACHINE, host("server")), reaches(LOCAL, host("server"))) == (False, True)


def test_waypoint_enforces_policies_for_requests() -> None:
    deny = resource(
        "AuthorizationPolicy", "admin", MACHINE, action="DENY", rules=[{"to": [{"operation": {"paths": ["/admin"]}}]}]
    )
    with applied(*waypoint(MACHINE), deny):
        kubectl("label", "namespace", MACHINE, "isthmus.dev/use-waypoint=waypoint")
        try:
            wait_for(lambda: [LOCAL_AMBIENT.call("status", SERVER, path) for path in ("/", "/admin")], [200, 403])
        finally:
            kubectl("label", "namespace", MACHINE, "isthmus.dev/use-waypoint-")


def test_failed_probe_makes_the_machine_unready() -> None:
    docker("kill", MACHINE_APP)
    try:
        wait_for(ready, "false")
        assert "the probe fails" in run("isthmus", "proxy", "status", "--context", "kind-west", check=False).stdout
    finally:
        docker("start", MACHINE_APP)
    wait_connected()


def test_machine_survives_a_reboot_and_accepts_no_plaintext_meanwhile() -> None:
    target = address(MACHINE, "server")
    with applied(strict(MACHINE)):
        wait_for(partial(reaches, LOCAL_PLAIN, target), False)
        docker("kill", MACHINE_APP, MACHINE_HOST)
        wait_for(ready, "false", seconds=90)
        with LOCAL_PLAIN.during("load", target, False) as plaintext:
            machine.boot()
            wait_connected()
            machine.shell("systemctl stop isthmus-node")
            assert not reaches(LOCAL_PLAIN, target)
            machine.shell("systemctl start isthmus-node")
            wait_connected()
    assert plaintext.result() and "200" not in plaintext.result()


def test_firewall_that_removes_all_rules_opens_no_port() -> None:
    target = address(MACHINE, "server")
    with applied(strict(MACHINE)):
        wait_for(partial(reaches, LOCAL_PLAIN, target), False)
        with LOCAL_PLAIN.during("load", target, False) as plaintext, LOCAL.during("load", SERVER, False) as mtls:
            for _ in range(5):
                machine.shell("nft flush ruleset")
                wait_for(lambda: "isthmus-ambient" in machine.shell("nft list tables").split(), True)
    assert plaintext.result() and "200" not in plaintext.result()
    assert list(mtls.result()) == ["200"], mtls.result()
    assert "Error" not in machine.shell("journalctl --unit isthmus-node --lines 20")


def test_changed_entry_gives_no_other_identity() -> None:
    patch = ["-n", MACHINE, "patch", "workloadentry", "one", "--type=merge", "-p"]
    kubectl(*patch, json.dumps({"spec": {"serviceAccount": "admin"}}))
    try:
        machine.shell("systemctl restart isthmus-node")
        wait_for(lambda: "not accepted" in machine.shell("journalctl --unit isthmus-node --lines 5"), True)
    finally:
        kubectl(*patch, json.dumps({"spec": {"serviceAccount": "default"}}))
    wait_connected()


def test_deleted_entry_ends_all_access() -> None:
    def has_connection() -> bool:
        sockets = kubectl("-n", PLAIN, "exec", "deployment/server", "--", "cat", "/proc/net/tcp", "/proc/net/tcp6")
        return re.search(rf":{TCP:04X} \S+ 01 ", sockets) is not None

    with LOCAL_MACHINE.during("hold", host("server", PLAIN)) as outbound, LOCAL.during("hold", SERVER) as inbound:
        # The gateway must not rely on the proxy of the machine.
        machine.shell("systemctl kill --signal STOP isthmus-node")
        try:
            assert has_connection()
            kubectl("-n", MACHINE, "delete", "workloadentry", "one")
            wait_for(has_connection, False)
        finally:
            machine.shell("systemctl kill --signal CONT isthmus-node")
        assert (outbound.result(30), inbound.result(30)) == ("closed", "closed")
    assert not reaches(LOCAL_MACHINE, host("server", PLAIN)) and not reaches(LOCAL_PLAIN, address(MACHINE, "server"))
    wait_for(lambda: ready() + kubectl("-n", MACHINE, "get", "secret", "isthmus-machine-one", "--ignore-not-found"), "")


def test_leave_removes_everything_and_a_token_works_once() -> None:
    machine.shell("isthmus-node leave")
    assert "isthmus" not in machine.shell("nft list tables; cat /etc/hosts; ls /var/lib /etc /etc/systemd/system")
    assert reaches(LOCAL_PLAIN, address(MACHINE, "server"))

    expired = machine.token("--ttl", "1s")
    time.sleep(1)
    assert "has expired" in machine.join(expired)
    token = machine.token()
    assert "has joined\n0" in machine.join(token)
    machine.shell("isthmus-node leave")
    assert "it works once" in machine.join(token)
    assert "has joined\n0" in machine.join(machine.token())
    wait_connected()
