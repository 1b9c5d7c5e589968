"""Faults that `isthmus install` must name with their next step. The clusters are empty, and stay so."""

import json
import pty
import subprocess
from pathlib import Path

import pytest

from support.cli import EAST, WEST, fails, isthmus
from support.lab import ENVIRONMENT, STATE, SYSTEM, applied, kubectl, run, wait_for
from support.resources import resource

INSTALL = ("install", EAST, "--set=image.tag=kind")


@pytest.mark.parametrize(
    ("argument", "cause", "next_step"),
    [
        ("--set=server.vips.v4=10.241.0.0/16", "overlaps with the addresses of pods in east", "server.vips.v4"),
        ("--set=server.storage.className=fast", "east has no StorageClass fast", "kubectl get storageclass"),
        ("--set=gatway.replicas=3", "gatway", "chart-values.md"),
        ("--set=image.pullSecrets={registry}", "pull secret isthmus-system/registry does not exist", "docker-registry"),
        ("--set=agent.ca.issuerRef.name=vault", "east has no cert-manager", "install it"),
        ("--ca-secret=istio-system/cacerts", "istio-system/cacerts with the CA does not exist", "isthmus ca issue"),
        ("--root-ca=/etc", "no CA found in /etc", "--root-ca"),
    ],
)
def test_invalid_option(argument: str, cause: str, next_step: str) -> None:
    fails(*INSTALL, argument, cause=cause, next_step=next_step)


def test_unknown_context() -> None:
    fails("install", "--context=north", cause="north", next_step="kubectl config get-contexts")


def test_join_without_a_clusterset() -> None:
    fails("join", WEST, cause="no federation servers", next_step="isthmus install")


def test_missing_helm(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("kubectl", "isthmus"):
        (tmp_path / name).symlink_to(STATE / "bin" / name)
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    fails(*INSTALL, cause="cannot run helm", next_step="install helm")


def test_missing_permissions(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    config = json.loads(kubectl("config", "view", "--raw", "--minify", "-o", "json", cluster="east"))
    config["users"][0]["user"] = {"token": kubectl("create", "token", "default", cluster="east").strip()}
    (tmp_path / "config").write_text(json.dumps(config))
    monkeypatch.setitem(ENVIRONMENT, "KUBECONFIG", str(tmp_path / "config"))
    fails(*INSTALL, cause="lacks permissions: list nodes", next_step="cluster-admin")


def test_node_port_in_use() -> None:
    with applied(resource("Service", "web", "default", type="NodePort", ports=[{"port": 80, "nodePort": 30400}]), cluster="east"):
        fails(*INSTALL, cause="default/web in east already uses the node port 30400", next_step="server.service.apiNodePort")


@pytest.mark.slow
def test_dry_run_prints_the_manifests() -> None:
    manifests = isthmus(*INSTALL, "--shared-root", "--dry-run")
    assert all(part in manifests for part in ("kind: StatefulSet", "kind: CustomResourceDefinition", "isthmus-cluster-ca"))
    assert "PRIVATE KEY" not in manifests


@pytest.mark.slow
def test_terminal_is_asked_about_load_balancers() -> None:
    keyboard, terminal = pty.openpty()
    with open(keyboard, "r+b", buffering=0) as user, open(terminal, "r+b", buffering=0) as device:
        user.write(b"public\n")
        command = ("isthmus", *INSTALL, "--dry-run", "--platform=azure")
        manifests = subprocess.check_output(command, stdin=device, stderr=device, env=ENVIRONMENT, text=True, timeout=120)
        assert b"Type internal or public" in user.read(4096)
    assert "type: LoadBalancer" in manifests and "load-balancer-internal" not in manifests


def test_admission_policy_rejects_a_pod_before_the_installation() -> None:
    """The command repeats the dry run in a new system namespace, and removes that."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    validation = {"expression": "!object.metadata.name.startsWith('isthmus-gateway')", "message": "no gateways here"}
    specs = {
        "ValidatingAdmissionPolicy": {"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]},
        "ValidatingAdmissionPolicyBinding": {"policyName": "no-gateways", "validationActions": ["Deny"]},
    }
    header = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "no-gateways"}}

    def is_admitted() -> bool:
        command = ("kubectl", EAST, "run", "isthmus-gateway", "--image=none", "--dry-run=server")
        return run(*command, check=False).returncode == 0

    with applied(*({**header, "kind": kind, "spec": spec} for kind, spec in specs.items()), cluster="east"):
        wait_for(is_admitted, False)
        fails(*INSTALL, cause="no gateways here (check pods)", next_step="--skip-check pods")
    wait_for(is_admitted, True)


def test_nothing_was_changed() -> None:
    assert not (STATE / "ca").exists()
    assert SYSTEM not in kubectl("get", "namespaces", cluster="east")
