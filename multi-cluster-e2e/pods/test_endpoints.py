"""Pods of another cluster are balanced, ejected and addressed like local ones. Each test compares a remote caller with a local one."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from lab import (
    CALLERS,
    CLUSTERS,
    LOCAL,
    LOCAL_PLAIN,
    MESHED,
    PLAIN,
    REMOTE,
    REMOTE_PLAIN,
    SYSTEM,
    Json,
    applied,
    docker,
    host,
    kubectl,
    pod_field,
    replace_pods,
    wait_for,
    wait_ready,
)
from resources import container, deployment, resource, server, wait_reachable
from workload import HTTP

WEB = host("web", domain="clusterset")
ETCD_CLIENT, ETCD_PEER = 2379, 2380


@pytest.fixture(scope="module")
def pods() -> Iterator[list[str]]:
    """Two pods of the service `web` with a sidecar, and then one without."""
    meshed, service, export = server("web", replicas=2, grace_seconds=10, lifecycle={"preStop": {"sleep": {"seconds": 5}}})
    probe = meshed["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]
    probe |= {"httpGet": {"port": HTTP, "path": "/ready"}, "failureThreshold": 2}
    plain = deployment("web-plain", MESHED, container(readinessProbe=probe))
    # The selector is the same object.
    plain["spec"]["template"]["metadata"]["labels"] |= {"app": "web", "isthmus.dev/inject": "disabled"}
    with applied(meshed, service, export):
        wait_reachable("web")
        with_sidecar = pod_field(MESHED, "web", "metadata.name").split()
        with REMOTE.during("hold", WEB) as held, REMOTE_PLAIN.during("hold", WEB) as held_plain, ExitStack() as stack:
            stack.enter_context(applied(plain))
            wait_ready(MESHED, "web-plain")
            names = pod_field(MESHED, "web", "metadata.name").split()
            wait_answered_by(names)
            remove_plain = stack.pop_all()
        with remove_plain:
            assert (held.result(), held_plain.result()) == ("open", "open"), "a pod without a sidecar has joined"
            yield with_sidecar + [name for name in names if name not in with_sidecar]


def wait_answered_by(pods: list[str]) -> None:
    for caller in (LOCAL, REMOTE):
        wait_for(partial(caller.call, "pods_on_one_connection", WEB), sorted(pods))


@contextmanager
def marked(pod: str, file: str) -> Iterator[None]:
    run_in_pod = partial(kubectl, "-n", MESHED, "exec", pod, "-c", "app", "--")
    run_in_pod("touch", file)
    try:
        yield
    finally:
        run_in_pod("rm", file)


def test_connections_without_a_sidecar_reach_all_pods(pods: list[str]) -> None:
    for caller in (LOCAL_PLAIN, REMOTE_PLAIN):
        wait_for(partial(caller.call, "pods", WEB), sorted(pods))


def test_unready_pod_gets_no_requests(pods: list[str]) -> None:
    with marked(pods[0], "/tmp/unready"):
        wait_answered_by(pods[1:])
    wait_answered_by(pods)


def test_failing_pod_is_ejected(pods: list[str]) -> None:
    outliers = {"consecutive5xxErrors": 2, "baseEjectionTime": "5s"}
    rule = resource("DestinationRule", "web", host="web", trafficPolicy={"outlierDetection": outliers})
    with applied(rule), applied(rule, cluster="east"), marked(pods[0], "/tmp/fail"):
        wait_answered_by(pods[1:])
    wait_answered_by(pods)


@pytest.mark.usefixtures("pods")
def test_session_affinity_keeps_each_caller_on_one_pod() -> None:
    set_affinity = partial(kubectl, "-n", MESHED, "patch", "service", "web", "-p")
    set_affinity('{"spec": {"sessionAffinity": "ClientIP"}}')
    try:
        for caller in CALLERS:
            wait_for(lambda: len(caller.call("pods", WEB)), 1)  # noqa: B023
    finally:
        set_affinity('{"spec": {"sessionAffinity": "None"}}')


def test_subset_needs_a_rule_only_in_the_cluster_of_the_caller(pods: list[str]) -> None:
    rule = resource("DestinationRule", "web", host="web", subsets=[{"name": "new", "labels": {"track": "new"}}])
    route = resource(
        "VirtualService", "web", hosts=["web"], http=[{"route": [{"destination": {"host": "web", "subset": "new"}}]}]
    )
    for pod in (pods[0], pods[-1]):
        kubectl("-n", MESHED, "label", "pod", pod, "track=new")
        for caller in (REMOTE, LOCAL):
            with applied(rule, route, cluster=caller.cluster):
                wait_for(partial(caller.call, "pods_on_one_connection", WEB), [pod])
        kubectl("-n", MESHED, "label", "pod", pod, "track-")


def scale_servers(replicas: int) -> None:
    for cluster in CLUSTERS:
        kubectl("-n", SYSTEM, "scale", "statefulset/isthmus-server", f"--replicas={replicas}", cluster=cluster)
    done = ("rollout", "status", "statefulset/isthmus-server") if replicas else ("wait", "--for=delete", "pod/isthmus-server-0")
    for cluster in CLUSTERS:
        kubectl("-n", SYSTEM, *done, "--timeout=180s", cluster=cluster)


def test_rollout_without_federation_servers_fails_no_request(pods: list[str]) -> None:
    wait_answered_by(pods)
    scale_servers(0)
    try:
        # East still lists this pod, and expects the identity of the gateways for it.
        kubectl("-n", MESHED, "scale", "deployment/web-plain", "--replicas=0")
        kubectl("-n", MESHED, "wait", "--for=delete", f"pod/{pods[-1]}")
        with REMOTE.during("load", WEB, True) as meshed, REMOTE_PLAIN.during("load", WEB, False) as plain:
            replace_pods(MESHED, "web")
        assert (list(meshed.result()), list(plain.result())) == (["200"], ["200"]), (meshed.result(), plain.result())
    finally:
        scale_servers(1)


def member(cluster: str) -> str:
    return f"etcd-0.{cluster}.{host('etcd', PLAIN, 'clusterset')}"


def etcd(cluster: str) -> list[Json]:
    """One member, with the etcd image of the cluster itself."""
    query = ("-n", "kube-system", "get", "pods", "-l", "component=etcd", "-o", "jsonpath={.items[0].spec.containers[0].image}")
    flags = {
        "name": cluster,
        "data-dir": "/data",
        "listen-client-urls": f"http://0.0.0.0:{ETCD_CLIENT}",
        "advertise-client-urls": f"http://{member(cluster)}:{ETCD_CLIENT}",
        "listen-peer-urls": f"http://0.0.0.0:{ETCD_PEER}",
        "initial-advertise-peer-urls": f"http://{member(cluster)}:{ETCD_PEER}",
        "initial-cluster": ",".join(f"{name}=http://{member(name)}:{ETCD_PEER}" for name in CLUSTERS),
    }
    app = {
        "name": "app",
        "image": kubectl(*query, cluster=cluster),
        "command": ["etcd", *(f"--{name}={value}" for name, value in flags.items())],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    labels = {"app": "etcd"}
    pod = {"containers": [app], "volumes": [{"name": "data", "emptyDir": {}}], "terminationGracePeriodSeconds": 1}
    template = {"metadata": {"labels": labels}, "spec": pod}
    ports = [{"name": "tcp-client", "port": ETCD_CLIENT}, {"name": "tcp-peer", "port": ETCD_PEER}]
    return [
        resource("StatefulSet", "etcd", PLAIN, serviceName="etcd", selector={"matchLabels": labels}, template=template),
        resource("Service", "etcd", PLAIN, clusterIP="None", selector=labels, ports=ports, publishNotReadyAddresses=True),
        resource("ServiceExport", "etcd", PLAIN),
    ]


def test_etcd_keeps_its_quorum_when_a_cluster_is_cut_off() -> None:
    def replicate(value: str, reader: str) -> object:
        """Writes from east to the member in west. The texts are valid base64."""
        REMOTE.call("post", member("west"), ETCD_CLIENT, "/v3/kv/put", {"key": "name", "value": value})
        read = LOCAL_PLAIN.call("post", member(reader), ETCD_CLIENT, "/v3/kv/range", {"key": "name"})
        return read["kvs"][0]["value"] if "kvs" in read else read

    with ExitStack() as stack:
        stack.enter_context(applied({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": PLAIN}}, cluster="south"))
        for cluster in CLUSTERS:
            stack.enter_context(applied(*etcd(cluster), cluster=cluster))
        wait_for(partial(replicate, "tree", "south"), "tree", seconds=120)
        docker("pause", "south-control-plane")
        try:
            wait_for(partial(replicate, "pair", "east"), "pair")
        finally:
            docker("unpause", "south-control-plane")
        wait_for(partial(replicate, "back", "south"), "back", seconds=120)


def test_recreated_pod_keeps_its_name_and_address() -> None:
    pods, service, export = server("db")
    pods |= {"kind": "StatefulSet"}
    pods["spec"] |= {"serviceName": "db", "replicas": 2, "podManagementPolicy": "Parallel"}
    service["spec"]["clusterIP"] = "None"
    name = f"db-1.west.{host('db', domain='clusterset')}"
    with applied(pods, service, export):
        for caller in CALLERS:
            wait_for(partial(caller.call, "pods", name), ["db-1"], seconds=120)
        address = REMOTE_PLAIN.exec("getent", "hosts", name).split()[0]
        kubectl("-n", MESHED, "delete", "pod", "db-1")
        for caller in (REMOTE, REMOTE_PLAIN):
            wait_for(partial(caller.call, "pods", address), ["db-1"], seconds=120)
