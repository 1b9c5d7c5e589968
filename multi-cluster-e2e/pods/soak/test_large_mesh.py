"""What a sidecar knows and needs with many Services."""

import json
from functools import partial

import pytest

from support import resources
from support.callers import LOCAL
from support.components import without_agents
from support.lab import MESHED, Json, applied, host, kubectl, replace_pods, wait_for
from support.load import set_up
from workload import HTTP, TCP

# The number of service ports up to which a sidecar gets all clusters ahead.
MAX_PRELOADED = 200
MAX_MEGABYTES = 35


@pytest.fixture(scope="module", autouse=True)
def few_services(workload_image: None) -> None:
    resources.tear_down()
    set_up()


def services(numbers: range) -> list[Json]:
    ports = [{"name": "http", "port": HTTP}]
    return [resources.resource("Service", f"s{number}", selector={"app": "west"}, ports=ports) for number in numbers]


def megabytes() -> float:
    """The anonymous memory of the client's sidecar. All Envoys of a node share the rest."""
    used = int(LOCAL.in_sidecar_process("grep RssAnon status").split()[1]) * 1024 / 1e6
    print(f"{used:.1f} MB with {LOCAL.backends()} backends")
    return used


def headless(app: str) -> Json:
    ports = [{"name": "http", "port": HTTP}, {"name": "tcp", "port": TCP}]
    return resources.resource("Service", "headless", clusterIP="None", selector={"app": app}, ports=ports)


def test_connection_outlives_the_endpoint_of_a_headless_service() -> None:
    before = LOCAL.backends()
    with applied(headless("west")):
        wait_for(lambda: LOCAL.backends() >= before + 4, True)
        with LOCAL.during("hold", host("headless")) as connection:
            ahead = LOCAL.backends()
            kubectl("-n", MESHED, "patch", "service/headless", "--patch", json.dumps({"spec": {"selector": {"app": "none"}}}))
            wait_for(lambda: LOCAL.backends() < ahead, True)
        assert connection.result() == "open"


def test_sidecar_needs_no_agent_in_a_small_mesh_and_stays_small_in_a_large_one() -> None:
    with applied(headless("west")):
        replace_pods(MESHED, "client")
        megabytes()
        count = MAX_PRELOADED - LOCAL.backends()
        with applied(*services(range(count))):
            wait_for(LOCAL.backends, MAX_PRELOADED, 120)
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
