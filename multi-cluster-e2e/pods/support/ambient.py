"""Access to the node proxies of west."""

import json
from typing import Any

from support.callers import Caller
from support.lab import AMBIENT, WORKER, Json, host, kubectl, pod_field
from support.resources import resource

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


def condition(namespace: str, app: str, name: str = "ambient.isthmus.dev/Redirected") -> str:
    return pod_field(namespace, app, f'status.conditions[?(@.type=="{name}")].status')


def strict(namespace: str = AMBIENT) -> Json:
    return resource("PeerAuthentication", "strict", namespace, mtls={"mode": "STRICT"})


def reaches(caller: Caller, target: str) -> bool:
    return bool(caller.call("status", target) == 200)
