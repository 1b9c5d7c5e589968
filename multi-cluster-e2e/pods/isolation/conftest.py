import copy
from collections.abc import Iterator
from functools import partial

import pytest

from isolation.team import SHARED_LISTENER, TEAM, TEAM_CLIENT, TEAM_DOMAIN, problems
from support import resources
from support.lab import MESHED, Json, apply, clusters, host, kubectl, wait_for, wait_ready
from workload import HTTP, TCP


def shared(gateway: Json) -> Json:
    """Other namespaces get hosts of their own. They may also attach to a TCP port, where the oldest route applies."""
    gateway = copy.deepcopy(gateway)
    listeners, from_all = gateway["spec"]["listeners"], {"allowedRoutes": {"namespaces": {"from": "All"}}}
    next(listener for listener in listeners if listener["port"] == TCP).update(from_all)
    listeners.append({"name": SHARED_LISTENER, "port": HTTP, "protocol": "HTTP", "hostname": f"*.{TEAM_DOMAIN}", **from_all})
    return gateway


def create_team() -> None:
    namespace, *client = resources.client(TEAM_CLIENT)
    namespace["metadata"]["labels"] = resources.LABELS[MESHED]
    pods, service, _ = resources.server("team", TEAM)
    pods["spec"]["template"]["metadata"]["labels"]["isthmus.dev/inject"] = "disabled"
    apply(namespace, *client, pods, service)
    # A cluster imports only into namespaces that it has.
    apply(namespace, cluster="east")
    for name in ("client", "team"):
        wait_ready(TEAM, name)
    wait_for(partial(TEAM_CLIENT.call, "responder", host("team", TEAM)), "team")


def remove_team() -> None:
    for cluster in clusters():
        kubectl("delete", "namespace", TEAM, "--ignore-not-found", "--wait=false", cluster=cluster)
    # The pods of its gateways would drain for 30 s.
    kubectl("-n", TEAM, "delete", "pods", "--all", "--grace-period=1", "--wait=false")
    for cluster in clusters():
        wait_for(partial(kubectl, "get", "namespace", TEAM, "--ignore-not-found", cluster=cluster), "", 120)


@pytest.fixture(scope="package", autouse=True)
def team(all_pods: None) -> Iterator[None]:
    """Afterwards, `isthmus check` must have no new problem."""
    known = {found["problem"] for found in problems()}
    [gateway] = (item for item in resources.ingress(MESHED) if item["kind"] == "Gateway")
    try:
        apply(shared(gateway))
        create_team()
        yield
    finally:
        apply(gateway)
        remove_team()
    wait_for(lambda: [found["text"] for found in problems() if found["problem"] not in known or TEAM in found["text"]], [])
