"""Access to the clusters and nodes of the kind lab."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parents[1]
ROOT = HERE.parents[1]
DEPLOY, STATE = ROOT / "deploy", ROOT / ".kind"
# With it, kubectl, helm and isthmus are those of the lab, and reach no other cluster.
ENVIRONMENT = {name: value for name, value in os.environ.items() if name not in ("ISTHMUS_SERVERS", "ISTHMUS_IDENTITY")} | {
    "KUBECONFIG": str(STATE / "config"),
    "ISTHMUS_HOME": str(STATE),
    "PATH": f"{STATE}/bin:{os.environ['PATH']}",
    # The tests start kubectl thousands of times, and garbage collection is a fifth of its CPU time.
    "GOGC": "400",
}
CONTROL_PLANE, WORKER = "west-control-plane", "west-worker"
# Pods in MESHED have a sidecar. Servers run in west.
PLAIN, MESHED, SYSTEM = "e2e-plain", "e2e-meshed", "isthmus-system"
AMBIENT, WAYPOINT, MACHINE = "e2e-ambient", "e2e-waypoint", "e2e-machine"
WITHOUT_NODE_PROXY, WITH_NODE_PROXY = [PLAIN, MESHED], [AMBIENT, WAYPOINT, MACHINE]
NAMESPACES = WITHOUT_NODE_PROXY + WITH_NODE_PROXY
# The containers of the virtual machine: one with systemd, and one with the workload in the same network namespace.
MACHINE_HOST, MACHINE_APP = "west-machine", "west-machine-app"
POOL = ThreadPoolExecutor(32)
COMMAND_SECONDS = 600

Json = dict[str, Any]


def run(
    *command: str | Path, stdin: str = "", check: bool = True, seconds: int = COMMAND_SECONDS
) -> subprocess.CompletedProcess[str]:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, env=ENVIRONMENT, timeout=seconds, check=False)
    assert result.returncode == 0 or not check, f"{command}: {result.stderr}"
    return result


def kubectl(*arguments: str, cluster: str = "west", stdin: str = "") -> str:
    return run("kubectl", "--context", f"kind-{cluster}", *arguments, stdin=stdin).stdout


def docker_host() -> str:
    return dict(line.split("=", 1) for line in (STATE / "env").read_text().splitlines())["DOCKER_HOST"]


def docker(*arguments: str, stdin: str = "") -> str:
    return run("docker", "--host", docker_host(), *arguments, stdin=stdin).stdout


def clusters() -> list[str]:
    return (STATE / "clusters").read_text().split()


def nodes(cluster: str = "west") -> list[str]:
    """The control plane is the first."""
    return sorted(docker("ps", f"--filter=label=io.x-k8s.kind.cluster={cluster}", "--format={{.Names}}").split())


def container_address(name: str) -> str:
    return docker("inspect", "--format={{.NetworkSettings.Networks.kind.IPAddress}}", name).strip()


def node_address(cluster: str) -> str:
    return container_address(f"{cluster}-control-plane")


def apply(*resources: Json, cluster: str = "west") -> None:
    kubectl("apply", "-f", "-", cluster=cluster, stdin="\n".join(map(json.dumps, resources)))


@contextmanager
def applied(*resources: Json, cluster: str = "west") -> Iterator[None]:
    try:
        apply(*resources, cluster=cluster)
        yield
    finally:
        kubectl("delete", "--ignore-not-found", "-f", "-", cluster=cluster, stdin="\n".join(map(json.dumps, resources)))


def wait_for(observe: Callable[[], object], expected: object, seconds: int = 60) -> None:
    """Only an observation that begins after the deadline fails, because a single one can take longer than that."""
    deadline = time.monotonic() + seconds
    while True:
        is_last = time.monotonic() >= deadline
        seen = observe()
        if seen == expected:
            return

        assert not is_last, f"expected {expected}, but saw {seen}"
        time.sleep(0.5)


def wait_ready(namespace: str, deployment: str, cluster: str = "west") -> None:
    kubectl("-n", namespace, "wait", "--for=create", f"deployment/{deployment}", cluster=cluster)
    kubectl("-n", namespace, "rollout", "status", f"deployment/{deployment}", "--timeout=240s", cluster=cluster)


def restart(namespace: str, deployment: str, cluster: str = "west") -> None:
    """Returns when the new pods are ready."""
    kubectl("-n", namespace, "rollout", "restart", f"deployment/{deployment}", cluster=cluster)
    wait_ready(namespace, deployment, cluster)


def replace_pods(namespace: str, deployment: str, cluster: str = "west") -> None:
    """Returns when the old pods have ended."""
    pods = kubectl("-n", namespace, "get", "pods", "-o", "name", cluster=cluster).split()
    restart(namespace, deployment, cluster)
    old = [pod for pod in pods if pod.startswith(f"pod/{deployment}-")]
    kubectl("-n", namespace, "wait", "--for=delete", "--timeout=120s", *old, cluster=cluster)


def pod_field(namespace: str, app: str, field: str, cluster: str = "west") -> str:
    return kubectl("-n", namespace, "get", "pods", "-l", f"app={app}", "-o", f"jsonpath={{.items[*].{field}}}", cluster=cluster)


def address(namespace: str, app: str, cluster: str = "west") -> str:
    if namespace == MACHINE:
        return container_address(MACHINE_HOST)
    return pod_field(namespace, app, "status.podIP", cluster)


def proxy_status(namespace: str, app: str, field: str, cluster: str = "west") -> str:
    return pod_field(namespace, app, f'status.initContainerStatuses[?(@.name=="isthmus-proxy")].{field}', cluster)


@contextmanager
def stopped(namespace: str, workload: str, cluster: str) -> Iterator[None]:
    kubectl("-n", namespace, "scale", workload, "--replicas=0", cluster=cluster)
    try:
        yield
    finally:
        kubectl("-n", namespace, "scale", workload, "--replicas=1", cluster=cluster)


def host(service: str, namespace: str = MESHED, domain: str = "cluster") -> str:
    return f"{service}.{namespace}.svc.{domain}.local"
