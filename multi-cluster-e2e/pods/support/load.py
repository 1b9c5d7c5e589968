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
from typing import Any, NamedTuple

from support import resources
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_MACHINE, LOCAL_PLAIN, REMOTE, REMOTE_AMBIENT, REMOTE_PLAIN, Caller
from support.lab import AMBIENT, MACHINE, MESHED, PLAIN, POOL, WAYPOINT, apply, host, kubectl, run, wait_for, wait_ready

# The hosts that each client calls.
Paths = dict[Caller, list[str]]
BETWEEN_CLUSTERS: Paths = {
    LOCAL_PLAIN: [host("east", PLAIN, "clusterset")],
    LOCAL: [host("east", MESHED, "clusterset"), host("west")],
    REMOTE_PLAIN: [host("west", PLAIN, "clusterset"), host("west", MESHED, "clusterset")],
    REMOTE: [host("west", MESHED, "clusterset"), host("east")],
}
# These need the worker of west.
EACH_PROXY: Paths = BETWEEN_CLUSTERS | {
    LOCAL_PLAIN: [*BETWEEN_CLUSTERS[LOCAL_PLAIN], host(resources.INGRESS)],
    LOCAL_AMBIENT: [host("server", MACHINE), host("server", WAYPOINT)],
    REMOTE_AMBIENT: [host("server", MACHINE, "clusterset")],
    LOCAL_MACHINE: [host("server", AMBIENT)],
}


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


def set_up(paths: Paths = BETWEEN_CLUSTERS) -> None:
    """Each cluster gets a server with its name. All applications and CoreDNS stay on the control plane, so that the worker can fail."""
    for caller in paths:
        pods, service, export = resources.server(caller.cluster, caller.namespace, resources=resources.CPU_SHARE)
        pods["spec"]["template"]["spec"]["nodeSelector"] = resources.ON_CONTROL_PLANE
        pods["spec"]["template"]["metadata"]["annotations"] = resources.PROXY_CPU_SHARE
        service["spec"]["ipFamilyPolicy"] = "PreferDualStack"
        strict = resources.resource("PeerAuthentication", "load", selector=pods["spec"]["selector"], mtls={"mode": "STRICT"})
        apply(
            *resources.client(caller),
            pods,
            service,
            export,
            *([strict] if caller.namespace == MESHED else []),
            cluster=caller.cluster,
        )
    pinned = json.dumps({"spec": {"template": {"spec": {"nodeSelector": resources.ON_CONTROL_PLANE}}}})
    kubectl("-n", "kube-system", "patch", "deployment/coredns", "--patch", pinned)
    for caller in paths:
        for namespace, name in ((caller.namespace, "client"), (caller.namespace, caller.cluster), ("kube-system", "coredns")):
            wait_ready(namespace, name, caller.cluster)


def wait_for_all(paths: Paths) -> None:
    def wait(caller: Caller) -> None:
        wait_for(partial(caller.call_all, [("calls.status", name) for name in paths[caller]]), [200] * len(paths[caller]))

    list(POOL.map(wait, paths))


def run_until(caller: Caller, command: str, file: str) -> str:
    """Runs a command, and returns the content of the file as soon as it exists."""
    wait = f"for i in $(seq 600); do cat /tmp/{file} 2>/dev/null && exit; sleep 0.1; done; cat /tmp/log >&2; false"
    return caller.exec("sh", "-c", f"{command}\n{wait}")


def create_pods(results: Results, stop: threading.Event) -> None:
    url = f"/api/v1/namespaces/{MESHED}/pods?dryRun=All"
    pod = resources.resource("Pod", "new", containers=[{"name": "app", "image": "none"}])
    while not stop.wait(2):
        seconds = time.time() - results.started
        created = run("kubectl", "--context=kind-west", "create", "--raw", url, "-f", "-", stdin=json.dumps(pod), check=False)
        results.counts["pod"] += 1
        if created.returncode != 0:
            results.failures.append(Failure("pod", seconds, "west", created.stderr))


@contextmanager
def load(paths: Paths = BETWEEN_CLUSTERS, creates_pods: bool = True) -> Iterator[Results]:
    flag, stop = uuid.uuid4().hex, threading.Event()

    def start(caller: Caller) -> None:
        run_until(caller, f"python3 -m workload.traffic {flag} {' '.join(paths[caller])} >/tmp/log 2>&1 &", f"{flag}.begun")

    def finish(caller: Caller) -> Any:
        return json.loads(run_until(caller, f"touch /tmp/{flag}.end", f"{flag}.json"))

    wait_for_all(paths)
    list(POOL.map(start, paths))
    results = Results()
    pods = POOL.submit(create_pods, results, stop) if creates_pods else None
    try:
        yield results
        # An outage counts until its end.
        wait_for_all(paths)
    finally:
        stop.set()
        if pods:
            pods.result()
        for caller, (counts, failures) in zip(paths, POOL.map(finish, paths), strict=True):
            results.counts.update(counts)
            results.failures += [Failure(kind, at - results.started, f"{caller} {to}", error) for kind, at, to, error in failures]
        print(results, *results.failed("request", "lookup", "pod")[:100], *results.failed("connection")[:20], sep="\n")
