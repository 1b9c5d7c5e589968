"""Access to the kind lab, and to the pods that make calls."""

import json
import os
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
STATE = HERE.parents[1] / ".kind"
SETTINGS = dict(line.split("=", 1) for line in (STATE / "env").read_text().splitlines())
KUBECTL = SETTINGS["KUBECTL"]
CLUSTERS = ("east", "west", "south")
BINARIES = Path(os.environ.get("ISTHMUS_BIN", HERE.parents[1] / "target/debug"))
TOOLS = f"{Path(KUBECTL).parent}:{Path(SETTINGS['HELM']).parent}"
ENVIRONMENT = {**os.environ, "KUBECONFIG": str(STATE / "config"), "PATH": f"{TOOLS}:{os.environ['PATH']}"}
# Pods in MESHED have a sidecar. Servers run in west.
PLAIN, MESHED, SYSTEM = "e2e-plain", "e2e-meshed", "isthmus-system"
AMBIENT, WAYPOINT, MACHINE = "e2e-ambient", "e2e-waypoint", "e2e-machine"
# With ISTHMUS_AMBIENT, the differential test and the policy matrix have only the paths from and to one of these namespaces.
SUBJECT = {"": None, "node": AMBIENT, "waypoint": WAYPOINT, "machine": MACHINE}[os.environ.get("ISTHMUS_AMBIENT", "")]
NAMESPACES = [PLAIN, MESHED, AMBIENT, WAYPOINT, MACHINE]
del NAMESPACES[NAMESPACES.index(SUBJECT or MESHED) + 1 :]
# The containers of the virtual machine: one with systemd, and one with the workload in the same network namespace.
MACHINE_HOST, MACHINE_APP = "west-machine", "west-machine-app"
POOL = ThreadPoolExecutor(32)

Json = dict[str, Any]


def run(*command: str | Path, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, env=ENVIRONMENT, timeout=600, check=False)
    assert result.returncode == 0 or not check, f"{command}: {result.stderr}"
    return result


def kubectl(*arguments: str, cluster: str = "west", stdin: str = "") -> str:
    return run(KUBECTL, "--context", f"kind-{cluster}", *arguments, stdin=stdin).stdout


def docker(*arguments: str, stdin: str = "") -> str:
    return run("docker", "--host", SETTINGS["DOCKER_HOST"], *arguments, stdin=stdin).stdout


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
    deadline = time.monotonic() + seconds
    while (seen := observe()) != expected:
        assert time.monotonic() < deadline, f"expected {expected}, but saw {seen}"
        time.sleep(0.5)


def wait_ready(namespace: str, deployment: str, cluster: str = "west") -> None:
    kubectl("-n", namespace, "wait", "--for=create", f"deployment/{deployment}", cluster=cluster)
    kubectl("-n", namespace, "rollout", "status", f"deployment/{deployment}", "--timeout=240s", cluster=cluster)


def replace_pods(namespace: str, deployment: str, cluster: str = "west") -> None:
    """Returns when the old pods have ended."""
    pods = kubectl("-n", namespace, "get", "pods", "-o", "name", cluster=cluster).split()
    kubectl("-n", namespace, "rollout", "restart", f"deployment/{deployment}", cluster=cluster)
    wait_ready(namespace, deployment, cluster)
    old = [pod for pod in pods if pod.startswith(f"pod/{deployment}-")]
    kubectl("-n", namespace, "wait", "--for=delete", "--timeout=120s", *old, cluster=cluster)


def pod_field(namespace: str, app: str, field: str, cluster: str = "west") -> str:
    return kubectl("-n", namespace, "get", "pods", "-l", f"app={app}", "-o", f"jsonpath={{.items[*].{field}}}", cluster=cluster)


def address(namespace: str, app: str, cluster: str = "west") -> str:
    if namespace == MACHINE:
        return docker("inspect", "--format={{.NetworkSettings.Networks.kind.IPAddress}}", MACHINE_HOST).strip()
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


@dataclass(frozen=True)
class Caller:
    cluster: str
    namespace: str

    def __str__(self) -> str:
        return f"{self.cluster}/{self.namespace}"

    def exec(self, *command: str, stdin: str = "") -> str:
        if self.namespace == MACHINE:
            return docker("exec", "-i", MACHINE_APP, *command, stdin=stdin)
        return kubectl(
            "-n",
            self.namespace,
            "exec",
            "-i",
            "deployment/client",
            "-c",
            "app",
            "--",
            *command,
            cluster=self.cluster,
            stdin=stdin,
        )

    def call_all(self, calls: Sequence[Sequence[object]], interval_seconds: float = 0.01) -> list[Any]:
        return list(json.loads(self.exec("python3", "-m", "workload.client", str(interval_seconds), stdin=json.dumps(calls))))

    def call(self, function: str, *arguments: object) -> Any:
        """Runs a function of `workload/calls.py`."""
        return self.call_all([(f"calls.{function}", *arguments)])[0]

    @contextmanager
    def during(self, function: str, *arguments: object) -> Iterator[Future[Any]]:
        """The same for a function that runs until the end of the block."""
        flag = uuid.uuid4().hex
        result = POOL.submit(self.call, function, *arguments, flag)
        wait_for(lambda: f"{flag}.begun" in self.exec("ls", "/tmp") or (result.done() and result.result()), True)
        try:
            yield result
        finally:
            self.exec("touch", f"/tmp/{flag}.end")
            result.result()


CALLERS = [Caller(cluster, namespace) for cluster in ("west", "east") for namespace in (PLAIN, MESHED)]
LOCAL_PLAIN, LOCAL, REMOTE_PLAIN, REMOTE = CALLERS
LOCAL_AMBIENT, REMOTE_AMBIENT = Caller("west", AMBIENT), Caller("east", AMBIENT)
CALLERS += [LOCAL_AMBIENT, REMOTE_AMBIENT] if SUBJECT else []
LOCAL_MACHINE = Caller("west", MACHINE)
CALLERS += [LOCAL_MACHINE] if SUBJECT == MACHINE else []


def is_selected(caller: Caller, namespace: str) -> bool:
    return caller in CALLERS and namespace in NAMESPACES and SUBJECT in (None, caller.namespace, namespace)
