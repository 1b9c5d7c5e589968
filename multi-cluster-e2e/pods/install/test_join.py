"""Two empty clusters become a clusterset. Each test continues with the state of the previous one."""

import json
import re
import tarfile
import time
from pathlib import Path

import pytest

from support import kind
from support.certificates import create_root, issuer_of_ca, secret
from support.cli import EAST, WEST, fails, isthmus, report, start
from support.components import AGENT, gateway_port, pods_of
from support.lab import DEPLOY, ENVIRONMENT, STATE, SYSTEM, applied, kubectl, node_address, run, wait_for
from support.network import firewall
from support.resources import resource

ROOT_CA = STATE / "root"


def test_two_commands_connect_the_clusters() -> None:
    create_root(ROOT_CA, "Example Root")
    started = time.monotonic()
    values = (f"--values={DEPLOY}/kind/values.yaml", f"--values={kind.VALUES}")
    for command in (
        ("install", EAST, "--clusterset=lab", f"--root-ca={ROOT_CA}", *values, "--set=region=east"),
        ("join", WEST, *values, "--set=region=west,sidecars.capture=node"),
    ):
        process = start(*command)
        output, progress = process.communicate(timeout=600)
        print(f"\n$ isthmus {' '.join(command)}\n{progress}{output}{time.monotonic() - started:.0f} s since the first command")
        assert process.returncode == 0
        assert ": kind\n" in progress
        assert "MTLS IDENTITY" in output
    assert "spiffe://west.lab/isthmus/gateway" in output


def test_each_cluster_has_its_own_ca_from_the_root() -> None:
    assert all("Example Root" in issuer_of_ca(cluster) for cluster in ("east", "west"))
    assert secret(AGENT, "east")["ca.key"] != secret(AGENT, "west")["ca.key"]


def test_check_needs_no_flags_and_tests_all_paths() -> None:
    check = report("check", "--connectivity")
    assert check["healthy"] and check["too_few_servers"] == 1
    assert [(path["from"], path["to"], path["mtls"]) for path in check["connectivity"]] == [
        ("east", "west", True),
        ("west", "east", True),
    ]
    assert all(path[step]["micros"] > 0 for path in check["connectivity"] for step in ("dns", "tcp", "udp"))

    def probes(*selector: str) -> list[str]:
        get = ["-n", SYSTEM, "get", "all,serviceexports,networkpolicies", *selector]
        return [line for name in ("east", "west") for line in kubectl(*get, cluster=name).splitlines() if "probe" in line]

    assert not probes("-l", "app.kubernetes.io/managed-by!=isthmus")
    # The agents remove the objects of an import after its export has ended. Only its Service stays for five minutes.
    wait_for(lambda: [line for line in probes() if not re.match(r"service/\S+-clusterset ", line)], [])


def test_kubectl_explains_the_crds() -> None:
    assert "relative to the other destinations" in kubectl("explain", "virtualservices.spec.http.route.weight")


@pytest.mark.slow
def test_repeated_commands_with_helm_3_and_4_replace_no_pod(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def pods() -> list[str]:
        return [
            kubectl("-n", SYSTEM, "get", "pods", "-o", "jsonpath={.items[*].metadata.uid}", cluster=name)
            for name in ("east", "west")
        ]

    before = pods()
    (tmp_path / "helm").symlink_to(Path(run(DEPLOY / "setup/kubernetes.sh", "helm3").stdout.strip()) / "helm3")
    with monkeypatch.context() as other_operator:
        other_operator.setitem(ENVIRONMENT, "PATH", f"{tmp_path}:{ENVIRONMENT['PATH']}")
        isthmus("install", EAST)

    isthmus("install", EAST)
    isthmus("join", WEST)
    assert pods() == before


def test_conflicts_with_the_clusterset() -> None:
    fails("install", WEST, cause="already has the clusterset lab", next_step="isthmus join")
    fails("join", WEST, "--cluster=east", cause="already has the name west", next_step="omit --cluster")
    fails("uninstall", EAST, cause="the only federation server for west", next_step="--with-server")
    fails("uninstall", WEST, "--system-namespace=default", cause="runs in the namespace isthmus-system", next_step="use --system")


def test_missing_image() -> None:
    missing = "--set=image.tag=missing,image.pullPolicy=Never"
    fails("join", WEST, missing, cause="cannot get the image isthmus:missing", next_step="image.repository")


@pytest.mark.slow
def test_firewall_before_the_servers() -> None:
    with firewall("west", "tcp dport 30400 ct state new"):
        fails("join", WEST, cause="pods in west cannot reach the federation server", next_step="firewall")


@pytest.mark.slow
def test_firewall_between_the_gateways() -> None:
    port = gateway_port()
    with firewall("east", f"tcp dport {port}"):
        cause = "pods in east cannot connect to a service of west"
        fails("check", "--connectivity", "--wait=20s", cause=cause, next_step=f":{port}")


def test_interrupted_join_adds_a_server_behind_a_load_balancer(lab: kind.Lab) -> None:
    join = ("join", WEST, "--with-server", "--set=server.service.type=LoadBalancer")
    process = start(*join)
    wait_for(lambda: "isthmus-server" in kubectl("-n", SYSTEM, "get", "secrets"), True)
    process.kill()
    process.wait()
    fails(*join, "--timeout=15s", cause="gets no address from a load balancer", next_step="NodePort")
    # In place of a load balancer: kube-proxy forwards the address in the status, here that of the node.
    node = node_address("west")
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": node}]}}})
    kubectl("-n", SYSTEM, "patch", "service", "isthmus-server", "--subresource=status", "--patch", status)
    assert report(*join)["servers"] == 2
    lab.mark_installed()
    assert [member["api"] for member in report("members")["members"]][1:] == [f"{node}:7400"]
    wait_for(lambda: f"{node}:7400" in secret(AGENT, "east")["membership.json"], True)
    assert "join = true" in kubectl("-n", SYSTEM, "get", "configmap", "isthmus-server", "-o", "yaml", cluster="east")


def test_gather_leaves_out_planted_secrets(tmp_path: Path) -> None:
    headers = {"request": {"set": {"x-key": "planted-header"}}}
    route = resource(
        "VirtualService",
        "west",
        "default",
        hosts=["west"],
        http=[{"headers": headers, "route": [{"destination": {"host": "west"}}]}],
    )
    labels = {"app.kubernetes.io/part-of": "isthmus"}
    stored = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "own", "namespace": SYSTEM, "labels": labels}}
    token = isthmus("token", "create", "--cluster=north").strip()
    # A pod of Isthmus, as far as the CLI can tell.
    log = f"echo joining with {token}; cat /etc/ca/ca-key.pem; sleep 600"
    container = {"name": "a", "image": "isthmus-sample:kind", "command": ["sh", "-c", log]}
    mount = {"env": [{"name": "PROXY", "value": "planted-variable"}], "volumeMounts": [{"name": "ca", "mountPath": "/etc/ca"}]}
    volumes = [{"name": "ca", "secret": {"secretName": "isthmus-cluster-ca"}}]
    pod = resource("Pod", "verbose", SYSTEM, containers=[container | mount], volumes=volumes, terminationGracePeriodSeconds=1)
    pod["metadata"]["labels"] = labels
    with applied(route, stored | {"stringData": {"password": "planted-secret"}}, pod):
        kubectl("-n", SYSTEM, "wait", "--for=condition=Ready", "pod/verbose")
        # The log of a pod that ends meanwhile would be an error.
        ending = ["-n", SYSTEM, "get", "pods", "-o", "jsonpath={..deletionTimestamp}"]
        wait_for(lambda: kubectl(*ending) + kubectl(*ending, cluster="east"), "")
        assert report("gather", f"--file={tmp_path}/report.tar.gz")["errors"] == []
    with tarfile.open(tmp_path / "report.tar.gz") as archive:
        files = {member.name: file.read().decode() for member in archive if (file := archive.extractfile(member))}
    assert "joining with REDACTED" in files["isthmus/kind-west/verbose/log.txt"]
    assert "x-key" in files["isthmus/kind-west/virtualservices.networking.istio.io.json"]
    assert f"isthmus/kind-west/{pods_of(AGENT)[0]}/status.json" in files
    keys = [
        (STATE / "ca/ca-key.pem").read_text(),
        secret(AGENT, "west")["ca.key"],
        secret("isthmus-cluster-ca", "west")["ca-key.pem"],
    ]
    secrets = ["planted", token.split(".")[2], secret("isthmus-join", "west")["token"], *(key.splitlines()[2] for key in keys)]
    assert [name for name, content in files.items() if any(part in content for part in secrets)] == []
    # Until the agent's next report, the deleted route is a problem.
    assert report("check", "--wait=30s")["not_joined"] == ["north"]
