"""What a sidecar knows and needs with many Services. These tests run in the lab of availability.py."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest

import resources
from components import AGENT, pods_of
from lab import LOCAL, MESHED, SYSTEM, Json, applied, docker, host, kubectl, pod_field, replace_pods, wait_for, wait_ready
from load import set_up
from workload import HTTP, TCP

# The number of service ports up to which a sidecar gets all clusters ahead.
MAX_PRELOADED = 200
MAX_MEGABYTES = 35


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    set_up()


def services(numbers: range) -> list[Json]:
    ports = [{"name": "http", "port": HTTP}]
    return [resources.resource("Service", f"s{number}", selector={"app": "west"}, ports=ports) for number in numbers]


def headless(app: str) -> Json:
    ports = [{"name": "http", "port": HTTP}, {"name": "tcp", "port": TCP}]
    return resources.resource("Service", "headless", clusterIP="None", selector={"app": app}, ports=ports)


def admin(path: str) -> str:
    url = f"http://127.0.0.1:15000{path}"
    return LOCAL.exec("python3", "-c", f"import urllib.request as r; print(r.urlopen('{url}').read().decode())")


def backends() -> int:
    """The number of the sidecar's clusters. Those for both IP families of a port count once."""
    return len(json.loads(admin("/stats?format=json&filter=membership_total"))["stats"])


def megabytes() -> float:
    """The anonymous memory of the client's sidecar. All Envoys of a node share the rest."""
    script = f"""for p in $(grep -lx envoy /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3); do
        ! grep -qz '^POD_NAME={pod_field(MESHED, "client", "metadata.name")}$' /proc/$p/environ || grep RssAnon /proc/$p/status; done"""
    used = int(docker("exec", pod_field(MESHED, "client", "spec.nodeName"), "sh", "-c", script).split()[1]) * 1024 / 1e6
    print(f"{used:.1f} MB with {backends()} backends")
    return used


@contextmanager
def without_agents() -> Iterator[None]:
    kubectl("-n", SYSTEM, "scale", f"deployment/{AGENT}", "--replicas=0")
    try:
        wait_for(partial(pods_of, AGENT), [])
        yield
    finally:
        kubectl("-n", SYSTEM, "scale", f"deployment/{AGENT}", "--replicas=2")
        wait_ready(SYSTEM, AGENT)


def test_connection_outlives_the_endpoint_of_a_headless_service() -> None:
    before = backends()
    with applied(headless("west")):
        wait_for(lambda: backends() >= before + 4, True)
        with LOCAL.during("hold", host("headless")) as connection:
            ahead = backends()
            kubectl("-n", MESHED, "patch", "service/headless", "--patch", json.dumps({"spec": {"selector": {"app": "none"}}}))
            wait_for(lambda: backends() < ahead, True)
        assert connection.result() == "open"


def test_sidecar_needs_no_agent_in_a_small_mesh_and_stays_small_in_a_large_one() -> None:
    with applied(headless("west")):
        replace_pods(MESHED, "client")
        megabytes()
        count = MAX_PRELOADED - backends()
        with applied(*services(range(count))):
            wait_for(backends, MAX_PRELOADED, 120)
            with without_agents():
                assert [LOCAL.call("status", host(name)) for name in ("s0", f"s{count - 1}", "headless")] == [200] * 3
            megabytes()
            with applied(*services(range(count, 1000))):
                wait_for(partial(LOCAL.call, "status", host("s999")), 200, 240)
                # This sidecar keeps the clusters that it got ahead, and the next one gets only those that are used.
                megabytes()
                replace_pods(MESHED, "client")
                assert LOCAL.call_all([("calls.status", host(f"s{number}")) for number in range(20)]) == [200] * 20
                assert megabytes() <= MAX_MEGABYTES
