"""Load on all paths between two clusters, without retries: requests, long connections, DNS lookups and new pods."""

import json
import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import resources
from lab import CALLERS, KUBECTL, MESHED, POOL, Caller, apply, host, kubectl, run, wait_for, wait_ready


class Failure(NamedTuple):
    kind: str
    seconds: float
    path: str
    error: str


@dataclass
class Results:
    """Complete after the load has ended. Times count from its start."""

    started: float = field(default_factory=time.time)
    counts: Counter[str] = field(default_factory=Counter)
    failures: list[Failure] = field(default_factory=list)

    def failed(self, *kinds: str) -> list[Failure]:
        return sorted((failure for failure in self.failures if failure.kind in kinds), key=lambda failure: failure.seconds)

    def __str__(self) -> str:
        return ", ".join(f"{len(self.failed(kind))} of {count} {kind}s failed" for kind, count in sorted(self.counts.items()))


def set_up() -> None:
    """Applications and CoreDNS stay on the control plane, so that only Isthmus is affected by the other nodes."""
    for caller in CALLERS:
        node = {"nodeSelector": {"kubernetes.io/hostname": f"{caller.cluster}-control-plane"}}
        objects = [*resources.client(caller), *resources.server(caller.cluster, caller.namespace)]
        for deployment in (item for item in objects if item["kind"] == "Deployment"):
            deployment["spec"]["template"]["spec"] |= node
            deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "50m"}}
        for service in (item for item in objects if item["kind"] == "Service"):
            service["spec"]["ipFamilyPolicy"] = "PreferDualStack"
        if caller.namespace == MESHED:
            objects.append(resources.resource("PeerAuthentication", "default", mtls={"mode": "STRICT"}))
        apply(*objects, cluster=caller.cluster)
        # Under this load, kube-proxy needs more than its usual share of the CPU.
        kubectl("-n", "kube-system", "set", "resources", "daemonset/kube-proxy", "--requests=cpu=200m", cluster=caller.cluster)
        pinned = json.dumps({"spec": {"template": {"spec": node}}})
        kubectl("-n", "kube-system", "patch", "deployment/coredns", "--patch", pinned, cluster=caller.cluster)
    for caller in CALLERS:
        for namespace, name in ((caller.namespace, "client"), (caller.namespace, caller.cluster), ("kube-system", "coredns")):
            wait_ready(namespace, name, caller.cluster)
        kubectl("-n", "kube-system", "rollout", "status", "daemonset/kube-proxy", cluster=caller.cluster)


def hosts(caller: Caller) -> list[str]:
    """Each cluster has a server with its name in each namespace."""
    other = "east" if caller.cluster == "west" else "west"
    local = [host(caller.cluster)] if caller.namespace == MESHED else []
    return [host(other, caller.namespace, "clusterset"), *local]


def wait_for_all_paths() -> None:
    for caller in CALLERS:
        for target in hosts(caller):
            wait_for(partial(caller.call, "status", target), 200)


def read(caller: Caller, file: str) -> str:
    return caller.exec(
        "sh", "-c", f"for i in $(seq 600); do cat /tmp/{file} 2>/dev/null && exit; sleep 0.1; done; cat /tmp/log; false"
    )


def create_pods(results: Results, stop: threading.Event) -> None:
    url = f"/api/v1/namespaces/{MESHED}/pods?dryRun=All"
    pod = resources.resource("Pod", "new", containers=[{"name": "app", "image": "none"}])
    while not stop.wait(1):
        seconds = time.time() - results.started
        created = run(KUBECTL, "--context=kind-west", "create", "--raw", url, "-f", "-", stdin=json.dumps(pod), check=False)
        results.counts["pod"] += 1
        if created.returncode != 0:
            results.failures.append(Failure("pod", seconds, "west", created.stderr))


@contextmanager
def load(creates_pods: bool = True) -> Iterator[Results]:
    flag, stop = uuid.uuid4().hex, threading.Event()
    wait_for_all_paths()
    for caller in CALLERS:
        caller.exec("sh", "-c", f"python3 -m workload.traffic {flag} {' '.join(hosts(caller))} >/tmp/log 2>&1 &")
        read(caller, f"{flag}.begun")
    results = Results()
    pods = POOL.submit(create_pods, results, stop) if creates_pods else None
    try:
        yield results
        # An outage counts until its end.
        wait_for_all_paths()
    finally:
        stop.set()
        if pods:
            pods.result()
        for caller in CALLERS:
            caller.exec("touch", f"/tmp/{flag}.end")
        for caller in CALLERS:
            counts, failures = json.loads(read(caller, f"{flag}.json"))
            results.counts.update(counts)
            results.failures += [Failure(kind, at - results.started, f"{caller} {to}", error) for kind, at, to, error in failures]
        print(results, *results.failed(*results.counts)[:20], sep="\n")
