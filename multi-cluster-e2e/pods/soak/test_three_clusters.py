"""The lab of `make kind`, with a StatefulSet across its three clusters."""

from contextlib import ExitStack
from functools import partial

import pytest

from support import kind, resources
from support.callers import LOCAL_PLAIN, REMOTE, REMOTE_PLAIN
from support.lab import PLAIN, Json, applied, apply, docker, host, kubectl, wait_for, wait_ready
from support.resources import resource

CLUSTERS = ("east", "west", "south")
ETCD_CLIENT, ETCD_PEER = 2379, 2380


@pytest.fixture(scope="module", autouse=True)
def three_clusters(lab: kind.Lab) -> None:
    lab.create()
    resources.prepare_nodes()
    for caller in (REMOTE, REMOTE_PLAIN, LOCAL_PLAIN):
        apply(*resources.client(caller), cluster=caller.cluster)
        wait_ready(caller.namespace, "client", caller.cluster)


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
