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

from lab import CALLERS, KUBECTL, MESHED, POOL, Caller, host, run, wait_for
from resources import resource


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


def hosts(caller: Caller) -> list[str]:
    """Each cluster has a server with its name in each namespace."""
    other = "east" if caller.cluster == "west" else "west"
    local = [host(caller.cluster)] if caller.namespace == MESHED else []
    return [host(other, caller.namespace, "clusterset"), *local]


def read(caller: Caller, file: str) -> str:
    return caller.exec(
        "sh", "-c", f"for i in $(seq 600); do cat /tmp/{file} 2>/dev/null && exit; sleep 0.1; done; cat /tmp/log; false"
    )


def create_pods(results: Results, stop: threading.Event) -> None:
    url = f"/api/v1/namespaces/{MESHED}/pods?dryRun=All"
    pod = resource("Pod", "new", containers=[{"name": "app", "image": "none"}])
    while not stop.wait(1):
        seconds = time.time() - results.started
        created = run(KUBECTL, "--context=kind-west", "create", "--raw", url, "-f", "-", stdin=json.dumps(pod), check=False)
        results.counts["pod"] += 1
        if created.returncode != 0:
            results.failures.append(Failure("pod", seconds, "west", created.stderr))


@contextmanager
def load(creates_pods: bool = True) -> Iterator[Results]:
    flag, stop = uuid.uuid4().hex, threading.Event()
    for caller in CALLERS:
        for target in hosts(caller):
            wait_for(partial(caller.call, "status", target), 200)
        caller.exec("sh", "-c", f"python3 -m workload.traffic {flag} {' '.join(hosts(caller))} >/tmp/log 2>&1 &")
        read(caller, f"{flag}.begun")
    results = Results()
    pods = POOL.submit(create_pods, results, stop) if creates_pods else None
    try:
        yield results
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
