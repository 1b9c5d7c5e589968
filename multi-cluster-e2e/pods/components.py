"""The agents, gateways and Helm releases of Isthmus, by default those in west."""

import json

from lab import HERE, SYSTEM, kubectl, run, wait_for, wait_ready

AGENT, GATEWAY = "isthmus-agent", "isthmus-gateway"
DEPLOY = HERE.parents[1] / "deploy"
CHART = str(DEPLOY / "chart")


def leader() -> str:
    return kubectl("-n", SYSTEM, "get", "lease", AGENT, "-o", "jsonpath={.spec.holderIdentity}")


def pods_of(name: str, cluster: str = "west") -> list[str]:
    selector = f"app.kubernetes.io/name={name}"
    return kubectl("-n", SYSTEM, "get", "pods", "-l", selector, "-o", "jsonpath={..metadata.name}", cluster=cluster).split()


def status(pod: str) -> dict[str, dict[str, object]]:
    return dict(json.loads(kubectl("get", "--raw", f"/api/v1/namespaces/{SYSTEM}/pods/{pod}:15014/proxy/status")))


def delete_leader() -> None:
    kubectl("-n", SYSTEM, "delete", "pod", leader())
    wait_ready(SYSTEM, AGENT)
    wait_for(lambda: bool(leader()), True)


def helm(*arguments: str, cluster: str = "west") -> None:
    run("helm", f"--kube-context=kind-{cluster}", f"--namespace={SYSTEM}", *arguments)


def wait_rolled_out(cluster: str = "west") -> None:
    """Returns when the old gateways have ended."""
    for name in (AGENT, GATEWAY):
        wait_ready(SYSTEM, name, cluster)
    wait_for(lambda: len(pods_of(GATEWAY, cluster)), 2, 120)
