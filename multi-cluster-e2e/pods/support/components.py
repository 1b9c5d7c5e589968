"""The agents, gateways and Helm releases of Isthmus, by default those in west."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection

from support.lab import (
    DEPLOY,
    ENVIRONMENT,
    SYSTEM,
    clusters,
    docker,
    kubectl,
    nodes,
    replace_pods,
    run,
    stopped,
    wait_for,
    wait_ready,
)

AGENT, GATEWAY, SERVER = "isthmus-agent", "isthmus-gateway", "isthmus-server"
API_SERVER = "/etc/kubernetes/manifests/kube-apiserver.yaml"
CHART = str(DEPLOY / "chart")


def leader() -> str:
    return kubectl("-n", SYSTEM, "get", "lease", AGENT, "-o", "jsonpath={.spec.holderIdentity}")


def pods_of(name: str, cluster: str = "west") -> list[str]:
    selector = f"app.kubernetes.io/name={name}"
    return kubectl("-n", SYSTEM, "get", "pods", "-l", selector, "-o", "jsonpath={..metadata.name}", cluster=cluster).split()


def agent_pages(pod: str, paths: list[str]) -> list[str]:
    """An agent serves them only inside its pod, so they are read through a forwarded port."""
    command = ["kubectl", "--context=kind-west", "-n", SYSTEM, "port-forward", "--address=127.0.0.1", f"pod/{pod}", ":15014"]
    with ExitStack() as stack:
        forward = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT))
        stack.callback(forward.kill)
        assert forward.stdout
        # Forwarding from 127.0.0.1:43210 -> 15014
        words = forward.stdout.readline().split()
        assert words[:2] == ["Forwarding", "from"], f"{command}: {words}"
        connection = stack.enter_context(closing(HTTPConnection(words[2], timeout=60)))
        pages = []
        for path in paths:
            connection.request("GET", path)
            response = connection.getresponse()
            pages.append(response.read().decode())
            assert response.status == 200, f"{path}: {response.status} {pages[-1]}"
        return pages


def status(pod: str) -> dict[str, dict[str, object]]:
    return dict(json.loads(agent_pages(pod, ["/status"])[0]))


def delete_leader() -> None:
    kubectl("-n", SYSTEM, "delete", "pod", leader())
    wait_ready(SYSTEM, AGENT)
    wait_for(lambda: bool(leader()), True)


def gateway_port() -> str:
    return kubectl("-n", SYSTEM, "get", "service", GATEWAY, "-o", "jsonpath={.spec.ports[0].nodePort}")


def gateway_metrics(cluster: str) -> str:
    """The pages of all replicas."""
    urls = [f"/api/v1/namespaces/{SYSTEM}/pods/{pod}:15020/proxy/metrics" for pod in pods_of(GATEWAY, cluster)]
    return "".join(kubectl("get", "--raw", url, cluster=cluster) for url in urls)


def helm(*arguments: str, cluster: str = "west") -> str:
    return run("helm", f"--kube-context=kind-{cluster}", f"--namespace={SYSTEM}", *arguments).stdout


def wait_rolled_out(cluster: str = "west", names: tuple[str, ...] = (AGENT, GATEWAY)) -> None:
    """Returns when the old pods of these Deployments have ended."""
    for name in names:
        wait_ready(SYSTEM, name, cluster)
    terminating = ("-l", f"app.kubernetes.io/name in ({','.join(names)})", "-o", "jsonpath={..deletionTimestamp}")
    wait_for(partial(kubectl, "-n", SYSTEM, "get", "pods", *terminating, cluster=cluster), "", 120)


def issue_short_certificates(seconds: int) -> None:
    """Sets the lifetime of the certificates of proxies and gateways in all clusters. Envoys and gateways then have one."""
    for cluster in clusters():
        helm("upgrade", "isthmus", CHART, "--reuse-values", f"--set=agent.certificateSeconds={seconds}", cluster=cluster)
    for cluster in clusters():
        wait_rolled_out(cluster)
        replace_pods(SYSTEM, GATEWAY, cluster)


def images(*names: str) -> set[str]:
    """Of the servers, agents and gateways, by default of all clusters."""
    workloads = (f"statefulset/{SERVER}", f"deployment/{AGENT}", f"deployment/{GATEWAY}")
    get = ("-n", SYSTEM, "get", *workloads, "-o", "jsonpath={..containers[*].image}")
    return {image for cluster in names or clusters() for image in kubectl(*get, cluster=cluster).split()}


@contextmanager
def without_agents() -> Iterator[None]:
    kubectl("-n", SYSTEM, "scale", f"deployment/{AGENT}", "--replicas=0")
    try:
        wait_for(partial(pods_of, AGENT), [])
        yield
    finally:
        kubectl("-n", SYSTEM, "scale", f"deployment/{AGENT}", "--replicas=2")
        wait_ready(SYSTEM, AGENT)


@contextmanager
def without_servers() -> Iterator[None]:
    with ExitStack() as stack:
        for cluster in clusters():
            stack.enter_context(stopped(SYSTEM, f"statefulset/{SERVER}", cluster))
        for cluster in clusters():
            wait_for(partial(pods_of, SERVER, cluster), [])
        yield
    for cluster in clusters():
        kubectl("-n", SYSTEM, "rollout", "status", f"statefulset/{SERVER}", "--timeout=180s", cluster=cluster)


@contextmanager
def without_api_servers(*names: str) -> Iterator[None]:
    def on_control_planes(script: str) -> str:
        return "".join(docker("exec", f"{name}-control-plane", "sh", "-c", script) for name in names)

    def are_ready() -> bool:
        """Agents use the Service `kubernetes`, so the API server must answer there."""
        curl = "curl -sk --max-time 2 https://$0/readyz; true"
        return all(docker("exec", node, "sh", "-c", curl, services[name]) == "ok" for name in names for node in nodes(name))

    services = {name: kubectl("get", "service/kubernetes", "-o", "jsonpath={.spec.clusterIP}", cluster=name) for name in names}
    on_control_planes(f"mv {API_SERVER} /tmp/")
    try:
        # Until the kubelet has noticed the missing manifest, it restarts the process.
        wait_for(partial(on_control_planes, "pkill -KILL --echo -x kube-apiserver; sleep 2; pgrep -x kube-apiserver; true"), "")
        yield
    finally:
        # The controller manager of a real cluster exits without its Lease. That of the lab has none, and would take all nodes for failed.
        on_control_planes(f"pkill -KILL -x kube-controller; mv /tmp/kube-apiserver.yaml {API_SERVER}")
        wait_for(are_ready, True, 180)
