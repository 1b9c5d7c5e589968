"""PostgreSQL, etcd and Redis Sentinel with members in two clusters: without proxies, with sidecars and in ambient mode."""

import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from support import guides
from support.lab import AMBIENT, DEPLOY, MESHED, PLAIN, Json, applied, host, kubectl, run, stopped, wait_for
from support.resources import CPU_SHARE, LABELS, SERVERS_LABEL, resource

CLUSTERS = ("east", "west")
SECONDS = 180

ETCD = """
exec etcd --name "$ME" --data-dir db --heartbeat-interval 500 --election-timeout 5000 \\
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$ME:2379" \\
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://$ME:2380" \\
    --initial-cluster "$1=http://$1:2380,$2=http://$2:2380,$3=http://$3:2380"
"""
REDIS = """
if [ ! -e redis.conf ]; then
    printf '%s\\n' 'protected-mode no' "replica-announce-ip $ME" >redis.conf
    [ "$ME" = "$1" ] || echo "replicaof $1 6379" >>redis.conf
    printf 'sentinel %s\\n' 'resolve-hostnames yes' 'announce-hostnames yes' "announce-ip $ME" "monitor db $1 6379 2" \\
        'down-after-milliseconds db 8000' 'failover-timeout db 15000' >sentinel.conf
fi
redis-server redis.conf &
exec redis-server sentinel.conf --sentinel
"""


@pytest.fixture(scope="module", params=[PLAIN, MESHED, AMBIENT])
def namespace(request: pytest.FixtureRequest, workload_image: None) -> Iterator[str]:
    """It exists in both clusters. Pods with a proxy accept only mTLS."""
    name, labels = f"{request.param}-databases", LABELS.get(request.param, {})
    resources: list[Json] = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}]
    if labels:
        resources.append(resource("PeerAuthentication", "default", name, mtls={"mode": "STRICT"}))

    with applied(*resources, cluster="east"), applied(*resources, cluster="west"):
        yield name


@dataclass(frozen=True)
class Member:
    cluster: str
    namespace: str
    service: str
    index: int = 0

    @property
    def name(self) -> str:
        return f"{self.service}-{self.index}.{self.cluster}.{host(self.service, self.namespace, 'clusterset')}"

    def shell(self, script: str) -> str:
        """The output, also of a failed command."""
        in_pod = ("-n", self.namespace, "exec", "--quiet", f"{self.service}-{self.index}", "--", "timeout", "20", "sh", "-c")
        result = run("kubectl", f"--context=kind-{self.cluster}", *in_pod, script, check=False)
        return (result.stdout or result.stderr).strip()

    def wait_for(self, script: str, expected: str) -> None:
        wait_for(partial(self.shell, script), expected, SECONDS)


@contextmanager
def three_members(namespace: str, name: str, ports: dict[str, int], script: str) -> Iterator[list[Member]]:
    """The first one is alone in east. The script gets all names as arguments, and runs in a directory that outlasts the pod."""
    members = [Member("east", namespace, name), Member("west", namespace, name), Member("west", namespace, name, 1)]
    labels, directory = {"app": name}, f"/data/{uuid.uuid4().hex}"
    service_ports = [{"name": port_name, "port": port} for port_name, port in ports.items()]
    service = resource(
        "Service", name, namespace, clusterIP="None", publishNotReadyAddresses=True, selector=labels, ports=service_ports
    )

    def stateful_set(cluster: str) -> Json:
        start = f"""ME=$HOSTNAME.{cluster}.{host(name, namespace, "clusterset")}
            mkdir -p {directory}/$HOSTNAME && cd {directory}/$HOSTNAME
            for member; do until getent hosts "$member"; do sleep 1; done; done"""
        app = {
            "name": "app",
            "image": "isthmus-workload:kind",
            "command": ["sh", "-c", start + script, "sh", *(member.name for member in members)],
            "resources": CPU_SHARE,
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }
        pod = {
            "containers": [app],
            "volumes": [{"name": "data", "hostPath": {"path": "/tmp"}}],
            "nodeSelector": {SERVERS_LABEL: "true"},
            # etcd would read the variables of its Service as flags.
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 2,
        }
        return resource(
            "StatefulSet",
            name,
            namespace,
            serviceName=name,
            replicas=sum(member.cluster == cluster for member in members),
            podManagementPolicy="Parallel",
            selector={"matchLabels": labels},
            template={"metadata": {"labels": labels}, "spec": pod},
        )

    with ExitStack() as stack:
        for cluster in CLUSTERS:
            export = resource("ServiceExport", name, namespace)
            stack.enter_context(applied(service, export, stateful_set(cluster), cluster=cluster))
        yield members


@contextmanager
def without(member: Member) -> Iterator[None]:
    with stopped(member.namespace, f"statefulset/{member.service}", member.cluster):
        kubectl("-n", member.namespace, "wait", "--for=delete", f"pod/{member.service}-0", cluster=member.cluster)
        yield


def test_postgres_follows_the_guide(namespace: str, tmp_path: Path) -> None:
    manifest = tmp_path / "postgres.yaml"
    sample = (DEPLOY / "kind/samples/postgres.yaml").read_text()
    manifest.write_text(sample.replace("postgres:15", "isthmus-workload:kind").replace("{runAsUser: 999}", "{}"))
    replacements = {
        r"\bdb\b": namespace,
        "deploy/kind/samples/postgres.yaml": str(manifest),
        r"(?m)^.*create namespace.*\n": "",
    }
    east, west = (Member(cluster, namespace, "pg") for cluster in CLUSTERS)

    try:
        for command in guides.commands("tasks/databases.md", tmp_path, replacements):
            # A reader also repeats a query that comes before the new address.
            if "psql -h" in command or "SELECT * FROM" in command:
                wait_for(lambda: run("sh", "-c", command, check=False).returncode, 0, SECONDS)  # noqa: B023
            else:
                run("sh", "-c", command)

        west.wait_for("psql -Atc 'SELECT pg_is_in_recovery(), count(*) FROM orders'", "t|2")
        east.shell("""sed -i '1i host all all samehost trust' "$PGDATA/pg_hba.conf" && psql -c 'SELECT pg_reload_conf()'""")
        login = f"PGPASSWORD=wrong psql -h {east.name} -c 'SELECT 1' 2>&1 | grep -o 'password authentication failed'"
        west.wait_for(login, "password authentication failed")
    finally:
        for cluster in CLUSTERS:
            kubectl("-n", namespace, "delete", "--ignore-not-found", "-f", str(manifest), cluster=cluster)


def test_etcd_commits_without_a_member_and_catches_up(namespace: str) -> None:
    with three_members(namespace, "etcd", {"tcp-client": 2379, "tcp-peer": 2380}, ETCD) as (east, west, _):
        east.wait_for("etcdctl put first yes", "OK")
        west.wait_for("etcdctl endpoint health --cluster 2>&1 | grep -c 'is healthy'", "3")

        with without(east):
            west.wait_for("etcdctl put second yes", "OK")

        east.wait_for("etcdctl get second --print-value-only", "yes")


def test_sentinel_promotes_a_replica_in_the_other_cluster(namespace: str) -> None:
    def write(value: str, replicas: int) -> str:
        master = "$(redis-cli -p 26379 sentinel get-master-addr-by-name db | head -1)"
        return f"printf 'set key {value}\\nwait {replicas} 3000\\n' | redis-cli -h {master}"

    with three_members(namespace, "redis", {"tcp-redis": 6379, "tcp-sentinel": 26379}, REDIS) as members:
        east, west, _ = members
        for member in members:
            member.wait_for("redis-cli -p 26379 info sentinel | grep -o 'slaves=.*[0-9]'", "slaves=2,sentinels=3")
        west.wait_for(write("first", 2), "OK\n2")

        with without(east):
            west.wait_for(write("second", 1), "OK\n1")

        east.wait_for("redis-cli role | head -1; redis-cli get key", "slave\nsecond")
