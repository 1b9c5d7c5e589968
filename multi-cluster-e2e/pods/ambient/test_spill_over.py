"""Each kind of client overloads a Service of its own in west. Its calls count once, and the excess goes to east."""

import json
import re
from collections.abc import Iterator
from concurrent.futures import wait
from functools import partial
from typing import Any, NamedTuple

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN, Caller
from support.components import agent_pages, leader
from support.lab import PLAIN, POOL, WAYPOINT, Json, applied, host, wait_for, wait_ready
from support.resources import INGRESS, resource, server
from workload import HTTP

# In requests per second.
CAPACITY, RATE = 5, 8
LOAD_SECONDS = 22
# The Deployments in west and east.
LOCAL_PODS, REMOTE_PODS = "server", "spill"
INGRESS_HOST, ROUTED = "spill.test", "routed-by-waypoint"


class Case(NamedTuple):
    service: str
    namespace: str
    caller: Caller
    uses_ingress: bool = False

    def request(self) -> tuple[str, ...]:
        """The arguments of `calls.responder`."""
        if self.uses_ingress:
            return host(INGRESS, self.namespace), INGRESS_HOST
        return (host(self.service, self.namespace, "clusterset"),)

    def route(self, parent: Json, rule: Json, **spec: Any) -> Json:
        rules = [{"backendRefs": [self.reference()], **rule}]
        return resource("HTTPRoute", self.service, self.namespace, parentRefs=[parent], rules=rules, **spec)

    def reference(self) -> Json:
        return {"group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": self.service, "port": HTTP}


THROUGH_WAYPOINT = Case("spill-waypoint", WAYPOINT, LOCAL_AMBIENT)
THROUGH_INGRESS = Case("spill-ingress", PLAIN, LOCAL_PLAIN, uses_ingress=True)
CASES = [
    Case("spill-plain", PLAIN, LOCAL_PLAIN),
    Case("spill-sidecar", PLAIN, LOCAL),
    Case("spill-ambient", PLAIN, LOCAL_AMBIENT),
    THROUGH_WAYPOINT,
    THROUGH_INGRESS,
]


def exports(app: str, annotations: dict[str, str]) -> Iterator[Json]:
    for case in CASES:
        yield resource("Service", case.service, case.namespace, selector={"app": app}, ports=[{"name": "http", "port": HTTP}])
        export = resource("ServiceExport", case.service, case.namespace)
        export["metadata"]["annotations"] = annotations
        yield export


def remote_pods(namespace: str) -> Json:
    """East has no waypoint."""
    pods = server(REMOTE_PODS, namespace)[0]
    pods["spec"]["template"]["metadata"]["labels"] = {"app": REMOTE_PODS, "isthmus.dev/use-waypoint": "none"}
    return pods


@pytest.fixture
def services(all_pods: None) -> Iterator[None]:
    mark = {"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "x-test", "value": ROUTED}]}}
    routes = [
        THROUGH_WAYPOINT.route(THROUGH_WAYPOINT.reference(), {"filters": [mark]}),
        THROUGH_INGRESS.route({"name": "edge", "sectionName": "http"}, {}, hostnames=[INGRESS_HOST]),
    ]
    with (
        applied(remote_pods(PLAIN), remote_pods(WAYPOINT), *exports(REMOTE_PODS, {}), cluster="east"),
        applied(*exports(LOCAL_PODS, {"isthmus.dev/capacity": f"{CAPACITY}rps"}), *routes),
    ):
        for namespace in (PLAIN, WAYPOINT):
            wait_ready(namespace, REMOTE_PODS, "east")
        list(POOL.map(lambda case: wait_for(partial(case.caller.call, "responder", *case.request()), LOCAL_PODS), CASES))
        wait_for(lambda: ROUTED in json.dumps(THROUGH_WAYPOINT.caller.call("seen", *THROUGH_WAYPOINT.request(), {})), True)
        yield


def overload(case: Case) -> list[Any]:
    """The Deployment that answers each request, or else the status or the error."""
    return case.caller.call_all([("calls.responder", *case.request())] * (RATE * LOAD_SECONDS), 1 / RATE)


def demands() -> dict[str, float]:
    page = agent_pages(leader(), ["/metrics"])[0]
    series = re.findall(r'^isthmus_agent_service_demand\{.*service_name="([^"]+)".*\} (\S+)$', page, re.MULTILINE)
    return {service: float(value) for service, value in series}


@pytest.mark.usefixtures("services")
def test_excess_of_each_kind_of_client_spills_over() -> None:
    loads = [POOL.submit(overload, case) for case in CASES]
    # The demand falls when the load ends.
    wait(loads, LOAD_SECONDS - 5)
    demand, problems = demands(), []
    for case, load in zip(CASES, loads, strict=True):
        answers, measured = load.result(), demand.get(case.service, 0)
        first = f"after {answers.index(REMOTE_PODS) / RATE:.1f} s" if REMOTE_PODS in answers else "never"
        settled = answers[RATE * 10 :]
        share = settled.count(REMOTE_PODS) / len(settled)
        print(f"{case.service}: first spilled request {first}, {share:.0%} spilled after 10 s, demand {measured:.1f}/s")
        if errors := [answer for answer in answers if answer not in (LOCAL_PODS, REMOTE_PODS)]:
            problems.append(f"{case.service}: {len(errors)} requests failed, the first with {errors[0]}")
        # The local pod keeps 85 % of its capacity, so 47 % leave. Each request is routed at random.
        if not 0.15 < share < 0.75:
            problems.append(f"{case.service}: {share:.0%} of the requests spilled over")
        if not 0.6 * RATE < measured < 1.5 * RATE:
            problems.append(f"{case.service}: the demand is {measured}/s instead of {RATE}/s")
    assert not problems, "\n".join(problems)
