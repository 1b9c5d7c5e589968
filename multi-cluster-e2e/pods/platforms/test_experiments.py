"""`check --connectivity` names the property of a platform that breaks a feature. `install` and `join` run the same experiments."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from platforms.socket_lb import cgroup_of, socket_load_balancer
from support.cli import EAST, WEST, start
from support.components import AGENT, SERVER
from support.dashboard import request, sign_in
from support.lab import ENVIRONMENT, STATE, SYSTEM, Json, applied, docker, kubectl, wait_for
from support.resources import resource

pytestmark = pytest.mark.usefixtures("mesh")

CHECKS = {"dns", "import", "webhook", "sidecar", "ambient", "socket-lb"}
# The only node of east.
NODE = "east-control-plane"


def probes() -> set[str]:
    names = kubectl("get", "jobs,pods", "--all-namespaces", "-o", "name", cluster="east").split()
    return {name for name in names if "isthmus-probe" in name}


def run_checks(*names: str, options: tuple[str, ...] = (EAST,)) -> tuple[Json, dict[str, Json]]:
    """Skips all other checks. Returns the report, and the results of east by their name."""
    skipped = [f"--skip-check={name}" for name in CHECKS - set(names)]
    # Those of a killed command stay until their deadline.
    earlier = probes()
    process = start("check", "--connectivity", "--critical-only", "--output=json", *options, *skipped)
    output, progress = process.communicate(timeout=300)
    assert output, progress
    report = json.loads(output)
    assert process.returncode == (0 if report["healthy"] else 1)
    assert probes() <= earlier
    assert "Active" not in kubectl("get", "namespaces", "--selector=isthmus.dev/probe-expires", cluster="east")
    return report, {result["check"]: result for result in report["experiments"] if result["cluster"] == "east"}


def outcomes(results: dict[str, Json]) -> dict[str, str]:
    return {name: result["outcome"] for name, result in results.items() if result["outcome"] != "skipped"}


def of_agent(kind: str, path: str) -> list[str]:
    selection = [AGENT] if kind == "service" else [f"--selector=app.kubernetes.io/name={AGENT}"]
    return kubectl("-n", SYSTEM, "get", kind, *selection, "-o", f"jsonpath={{{path}}}", cluster="east").split()


@contextmanager
def filtered(hook: str, rule: str) -> Iterator[None]:
    """A packet filter before the agents of east."""
    agents = ", ".join(of_agent("pods", ".items[*].status.podIP"))
    chain = f"chain agents {{ type filter hook {hook} priority 0; ip daddr {{ {agents} }} {rule}; }}"
    docker("exec", NODE, "nft", f"table inet experiment {{ {chain}; }}")
    try:
        yield
    finally:
        docker("exec", NODE, "nft", "delete table inet experiment")


@pytest.mark.slow
def test_mesh_wide_policies_are_named_and_fail_no_check() -> None:
    deny_all = resource("AuthorizationPolicy", "deny-all", SYSTEM) | {"spec": {}}
    strict = resource("PeerAuthentication", "strict", SYSTEM, mtls={"mode": "STRICT"})
    with applied(deny_all, strict), applied(deny_all, strict, cluster="east"):
        report, results = run_checks(*CHECKS, options=(EAST, WEST))
    assert report["healthy"], report
    assert outcomes(results) == dict.fromkeys(CHECKS, "passed") | {"import": "inconclusive"}
    assert "the mesh policies of west deny the probe of east" in results["import"]["problem"]


def test_socket_load_balancer_is_named_and_can_be_skipped() -> None:
    cgroup = cgroup_of(int(docker("inspect", "--format={{.State.Pid}}", NODE)))
    container = docker("inspect", "--format={{.Id}}", NODE).strip()
    # The first process of the node can be in a child of the container's cgroup. No process outside of the node gets the program.
    of_node = next((path for path in (cgroup, *cgroup.parents) if container in path.name), None)
    assert of_node, f"{cgroup} does not belong to the node"
    [service], endpoint = of_agent("service", ".spec.clusterIP"), of_agent("pods", ".items[*].status.podIP")[0]
    with socket_load_balancer(of_node, service, 15012, endpoint):
        report, results = run_checks("socket-lb")
        assert not report["healthy"] and outcomes(results) == {"socket-lb": "failed"}
        assert f"{service}:15012 by {endpoint}:15012" in results["socket-lb"]["problem"]
        assert "socketLB.hostNamespaceOnly=true" in results["socket-lb"]["next"]
        report, results = run_checks("webhook")
        assert report["healthy"] and results["socket-lb"]["outcome"] == "skipped"


@pytest.mark.slow
def test_firewall_before_the_webhook_is_named() -> None:
    port = of_agent("pods", '.items[0].spec.containers[0].ports[?(@.name=="webhook")].containerPort')[0]
    # The API server uses the network of the node.
    with filtered("output", f"tcp dport {port} drop"):
        report, results = run_checks("webhook", "sidecar", options=(EAST, "--wait=20s"))
    assert not report["healthy"] and outcomes(results) == {"webhook": "failed"}
    assert f"TCP port {port}, or set sidecars.webhookPort" in results["webhook"]["next"]
    # The API server needs a new connection.
    wait_for(lambda: run_checks("webhook")[0]["healthy"], True)


@pytest.mark.slow
def test_import_is_tested_while_dns_is_not_forwarded() -> None:
    with filtered("forward", "meta l4proto { tcp, udp } th dport 15053 reject"):
        report, results = run_checks("dns", "import", options=(EAST, "--wait=20s"))
    assert outcomes(results) == {"dns": "failed", "import": "passed"}
    assert "isthmus-agent coredns print" in results["dns"]["next"]
    [path] = report["connectivity"]
    assert path["dns"]["error"] and path["tcp"]["micros"] and path["udp"]["micros"] and "cannot resolve" in path["problem"]


def test_pod_security_that_rejects_the_sidecar_is_named() -> None:
    """The policy stands for the default level `baseline`, which needs a restart of the API server. East has capture=pod."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    unprivileged = "object.spec.?initContainers.orValue([]).all(c, !has(c.securityContext.capabilities.add))"
    validation = {"expression": unprivileged, "message": "a container must not include NET_ADMIN"}
    probes = {"matchExpressions": [{"key": "isthmus.dev/probe-expires", "operator": "Exists"}]}
    common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "baseline"}}
    policy = {"matchConstraints": {"resourceRules": [rule], "namespaceSelector": probes}, "validations": [validation]}
    binding = {"policyName": "baseline", "validationActions": ["Deny"]}
    with applied(
        common | {"kind": "ValidatingAdmissionPolicy", "spec": policy},
        common | {"kind": "ValidatingAdmissionPolicyBinding", "spec": binding},
        cluster="east",
    ):
        _, results = run_checks("webhook", "sidecar")
    assert outcomes(results) == {"webhook": "passed", "sidecar": "failed"}
    assert "sidecars.capture=node" in results["sidecar"]["next"]


def test_dashboard_opens_through_a_forwarded_port(tmp_path: Path) -> None:
    browser, opened, output = tmp_path / "browser", tmp_path / "opened", tmp_path / "output"
    browser.write_text(f'#!/bin/sh\ncat "$1" >{opened}\n')
    browser.chmod(0o755)
    environment, data = ENVIRONMENT | {"BROWSER": str(browser)}, "/dashboard/api/v1/timeline"

    def links() -> list[Json]:
        return [json.loads(line) for line in output.read_text().splitlines()]

    with output.open("w") as file, subprocess.Popen(["isthmus", "dashboard", "-o=json"], env=environment, stdout=file) as process:
        try:
            wait_for(lambda: opened.exists() and f'url={links()[0]["url"]}"' in opened.read_text(), True)
            url = links()[0]["url"]
            port = urlsplit(url).port or 0
            assert url.startswith("http://127.0.0.1:")
            assert [request(port, path).status for path in ("/dashboard/", data)] == [200, 401]
            cookie = sign_in(url)
            assert request(port, data, Cookie=cookie).headers["isthmus-operator"]
            assert request(port, data, Cookie=cookie, Host=f"rebound.example:{port}").status == 421
            assert request(port, data, None, **{"Cookie": cookie, "Sec-Fetch-Site": "same-site"}).status == 403

            saved = json.loads((STATE / "clusterset.json").read_text())["clusters"]
            [cluster] = [name for name in saved if (saved[name]["server"] or {}).get("id") == links()[0]["server"]]
            kubectl("-n", SYSTEM, "delete", "pod", f"{SERVER}-0", cluster=cluster)
            kubectl("-n", SYSTEM, "rollout", "status", f"statefulset/{SERVER}", "--timeout=120s", cluster=cluster)
            # `kubectl` notices the lost pod at the next connection.
            wait_for(lambda: request(port, "/dashboard/").status == 200 and len(links()) > 1, True)
            assert request(port, data, Cookie=sign_in(links()[-1]["url"])).status == 200
        finally:
            process.send_signal(signal.SIGINT)
        assert process.wait(timeout=10) == 0
