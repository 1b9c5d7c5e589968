"""Prints what the standard metrics cost a sidecar. Run pytest with `--capture=no`."""

import json
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from support.callers import LOCAL
from support.lab import DEPLOY, MESHED, WORKER, applied, docker, kubectl, pod_field, proxy_status, replace_pods, run, wait_for
from support.observability import SERVER, counts, scrape, send
from support.resources import resource

pytestmark = pytest.mark.usefixtures("sidecar_pods")
APPS, REQUESTS = ("client", "server"), 1000
# Virtual machines rarely have hardware counters, so Callgrind counts the instructions. Only /dev/shm is writable.
DOCKERFILE = """FROM isthmus-workload:kind
USER root
RUN apt-get update -q && apt-get install -y -q --no-install-recommends valgrind
COPY --from=isthmus-envoy:kind /usr/local/bin/envoy /opt/envoy
ENV TMPDIR=/dev/shm
RUN printf '#!/bin/sh\\nexec valgrind --tool=callgrind --instr-atstart=no --callgrind-out-file=/dev/shm/out /opt/envoy "$@"' \\
    >/usr/local/bin/envoy && chmod 755 /usr/local/bin/envoy
"""
IMAGE = "isthmus-envoy:callgrind"


def execute(app: str, container: str, *command: str) -> str:
    return kubectl("-n", MESHED, "exec", f"deployment/{app}", "-c", container, "--", *command)


def admin(app: str, path: str) -> str:
    return execute(app, "app", "curl", "-s", f"http://127.0.0.1:15000/{path}")


def is_counted(app: str) -> bool:
    before = counts(scrape("west", f"app={app}"), "istio_requests_total")[()]
    LOCAL.call("status", SERVER)
    return counts(scrape("west", f"app={app}"), "istio_requests_total")[()] > before


@contextmanager
def metrics(**override: object) -> Iterator[None]:
    with applied(resource("Telemetry", "cost", metrics=[{"overrides": [override]}])):
        yield


def test_memory_with_100_series() -> None:
    """A label with 100 values makes as many series as 100 peers do."""

    def memory_mb() -> tuple[float, float]:
        replace_pods(MESHED, "server")
        assert LOCAL.call_all([("calls.status", SERVER, f"/{number}") for number in range(100)], 0.1) == [200] * 100
        for _ in range(10):
            scrape("west", "app=server")
        container = proxy_status(MESHED, "server", "containerID")
        tasks = docker("exec", WORKER, "ctr", "-n", "k8s.io", "task", "ls").split()
        status = docker("exec", WORKER, "cat", f"/proc/{tasks[tasks.index(container.split('//')[1]) + 1]}/status")
        heap = int(json.loads(admin("server", "memory"))["allocated"])
        return heap / 1e6, int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) * 1024 / 1e6

    with metrics(disabled=True):
        without = memory_mb()
    with metrics(tagOverrides={"peer": {"value": "request.path"}}):
        with_series = memory_mb()
        assert len(counts(scrape("west", "app=server"), "istio_requests_total", "peer")) == 100
    for name, before, after in zip(("heap", "RssAnon"), without, with_series, strict=True):
        print(f"\n{name}: {before:.1f} MB without metrics, {after:.1f} MB with 100 series (+{after - before:.1f} MB)")


def test_instructions_per_request() -> None:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "Dockerfile").write_text(DOCKERFILE)
        docker("build", "--network=host", "--tag", IMAGE, directory)
    run(DEPLOY / "kind/load.sh", IMAGE)
    for app in APPS:
        pod = f"pod/{pod_field(MESHED, app, 'metadata.name')}"
        kubectl("-n", MESHED, "set", "image", pod, f"isthmus-proxy={IMAGE}")
        wait_for(partial(proxy_status, MESHED, app, "restartCount"), "1")
    wait_for(partial(LOCAL.call, "status", SERVER), 200, 300)

    def instructions(app: str) -> int:
        """Those of the workers. The main thread serves scrapes and flushes, whose cost does not depend on the requests."""
        status = execute(app, "isthmus-proxy", "vgdb", "--max-invoke-ms=0", "status", "internal")
        return sum(int(count) for thread, count in re.findall(r"^events-(\d+): (\d+)", status, re.MULTILINE) if thread != "1")

    def per_request(has_metrics: bool) -> list[float]:
        for app in APPS:
            wait_for(partial(is_counted, app), has_metrics, 120)
        send(LOCAL, SERVER, 200, 100)
        before = list(map(instructions, APPS))
        assert LOCAL.call("statuses", SERVER, "/status/200", REQUESTS) == {"200": REQUESTS}
        return [(instructions(app) - count) / REQUESTS for app, count in zip(APPS, before, strict=True)]

    for app in APPS:
        execute(app, "isthmus-proxy", "vgdb", "--max-invoke-ms=0", "instrumentation", "on")
    with_metrics = per_request(True)
    with metrics(disabled=True):
        without = per_request(False)
    for app, before, after in zip(APPS, without, with_metrics, strict=True):
        print(f"\n{app}: {before:.0f} instructions per request without metrics, {after:.0f} with them ({after / before:.2f}x)")
        assert 0 < before < after
        replace_pods(MESHED, app)
