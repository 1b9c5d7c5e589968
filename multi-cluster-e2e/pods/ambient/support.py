"""Access to the node proxies of west."""

import json
from typing import Any

from lab import AMBIENT, Caller, Json, docker, host, kubectl, pod_field
from resources import resource

WORKER = "west-worker"
SERVER = host("server", AMBIENT)
IMPORT = host("server", AMBIENT, "clusterset")
MODE = "isthmus.dev/dataplane-mode"


def system(*arguments: str) -> str:
    return kubectl("-n", "kube-system", *arguments)


def node_proxies(node: str = WORKER) -> list[str]:
    selectors = ["-l", "app.kubernetes.io/name=isthmus-node", "--field-selector", f"spec.nodeName={node}"]
    return system("get", "pods", *selectors, "-o", "jsonpath={.items[*].metadata.name}").split()


def page(path: str) -> str:
    return kubectl("get", "--raw", f"/api/v1/namespaces/kube-system/pods/{node_proxies()[0]}:15020/proxy/{path}")


def patch_daemon_set(**pod: Any) -> None:
    system("patch", "daemonset", "isthmus-node", "--type=merge", "-p", json.dumps({"spec": {"template": {"spec": pod}}}))


def reboot(node: str) -> None:
    """The lab's CNI has no daemon that restores its routes and its NAT."""
    routes = [line for line in docker("exec", node, "sh", "-c", "ip route; ip -6 route").splitlines() if " via " in line]
    nat = docker("exec", node, "nft", "list table inet isthmus-nat")
    docker("restart", "--time=0", node)
    docker("exec", node, "nft", nat)
    for route in routes:
        docker("exec", node, "ip", "route", "replace", *route.split())


def condition(namespace: str, app: str, name: str = "ambient.isthmus.dev/Redirected") -> str:
    return pod_field(namespace, app, f'status.conditions[?(@.type=="{name}")].status')


def strict(namespace: str = AMBIENT) -> Json:
    return resource("PeerAuthentication", "strict", namespace, mtls={"mode": "STRICT"})


def reaches(caller: Caller, target: str) -> bool:
    return bool(caller.call("status", target) == 200)
