"""A fake of a cloud's load balancer whose targets are the pods of the east-west gateways in west. It is a DNAT rule on the control plane."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from support.components import GATEWAY
from support.lab import CONTROL_PLANE, POOL, SYSTEM, docker, kubectl, node_address, run

TABLE = "ip fake_load_balancer"
PORT = 15443
FINALIZER = "service.kubernetes.io/load-balancer-cleanup"
IN_WEST = ("kubectl", "--context=kind-west", "-n", SYSTEM)


def spare_address(number: int) -> str:
    """An address of the lab's network that the container engine does not assign."""
    return node_address("west").rsplit(".", 2)[0] + f".250.{number}"


def ready_gateways() -> set[str]:
    slices = json.loads(run(*IN_WEST, "get", "endpointslices", f"-l=kubernetes.io/service-name={GATEWAY}", "-o=json").stdout)
    endpoints = [endpoint for it in slices["items"] if it["addressType"] == "IPv4" for endpoint in it["endpoints"] or []]
    return {endpoint["addresses"][0] for endpoint in endpoints if endpoint["conditions"]["ready"]}


def forward(address: str, targets: list[str]) -> None:
    choices = ", ".join(f"{index} : {target}" for index, target in enumerate(targets))
    action = f"dnat to numgen inc mod {len(targets)} map {{ {choices} }}" if targets else "drop"
    rules = f"""add table {TABLE}; delete table {TABLE}
        table {TABLE} {{
            chain front {{ type nat hook prerouting priority -150; ip daddr {address} tcp dport {PORT} {action}; }}
            chain back {{ type nat hook postrouting priority 90; ct original ip daddr {address} masquerade; }}
        }}\n"""
    docker("exec", "-i", CONTROL_PLANE, "nft", "-f", "-", stdin=rules)


def provision(address: str) -> bool:
    """Returns whether the Service asks for a load balancer."""
    kind = run(*IN_WEST, "get", "service", GATEWAY, "-o=jsonpath={.spec.type}", check=False).stdout
    if kind != "LoadBalancer":
        return False

    status = {"status": {"loadBalancer": {"ingress": [{"ip": address, "ipMode": "Proxy"}]}}}
    patch = ("-n", SYSTEM, "patch", "service", GATEWAY, "--type=merge")
    kubectl(*patch, "-p", json.dumps({"metadata": {"finalizers": [FINALIZER]}}))
    kubectl(*patch, "--subresource=status", "-p", json.dumps(status))
    return True


def reconcile(address: str, registration_seconds: int, stop: threading.Event) -> None:
    while not provision(address):
        if stop.wait(1):
            return

    ready_since: dict[str, float] = {}
    applied = None
    while not stop.wait(0.5):
        now = time.monotonic()
        ready_since = {target: ready_since.get(target, now) for target in ready_gateways()}
        targets = sorted(target for target, since in ready_since.items() if now >= since + registration_seconds)
        if targets != applied:
            forward(address, targets)
            applied = targets


@contextmanager
def load_balancer(registration_seconds: int = 0) -> Iterator[str]:
    """Yields its address. A pod gets connections when it has been ready for `registration_seconds`, and until it is not ready."""
    address = spare_address(7)
    forward(address, [])
    docker("exec", CONTROL_PLANE, "ip", "address", "replace", f"{address}/32", "dev", "eth0")

    stop = threading.Event()
    controller = POOL.submit(reconcile, address, registration_seconds, stop)
    try:
        yield address
    finally:
        stop.set()
        controller.result()
