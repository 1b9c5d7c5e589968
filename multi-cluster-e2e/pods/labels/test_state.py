"""A real PostgreSQL and Redis in a namespace with the two labels. Each cluster has its own, and no write leaves its cluster."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from labels.shop import LABELS
from support import cli
from support.components import AGENT
from support.lab import SYSTEM, Json, applied, apply, kubectl, replace_pods, run, wait_for
from support.resources import CPU_SHARE, SERVERS_LABEL, resource

NAMESPACE = "e2e-state"
POSTGRES = (
    "exec /usr/lib/postgresql/15/bin/postgres -D /var/lib/postgresql/data -c listen_addresses=* -p 7432 -c cluster_name=$CLUSTER"
)
REDIS = "cd /tmp && exec redis-server --protected-mode no --dbfilename $CLUSTER"
WEB = "mkdir -p /tmp/web && cd /tmp/web && echo $CLUSTER >index.html && exec python3 -m http.server 8080"
# Each command prints the cluster that answers.
QUERIES = {
    "orders": "psql -h orders -p 7432 -Atc 'SHOW cluster_name'",
    "queue": "redis-cli -h queue config get dbfilename | tail -n 1",
    "web": "curl -fsS web:8080",
}


def workload(kind: str, name: str, script: str, cluster: str, port: int | None = None) -> list[Json]:
    labels = {"app": name}
    app: Json = {
        "name": "app",
        "image": "isthmus-workload:kind",
        "command": ["sh", "-c", script],
        "env": [{"name": "CLUSTER", "value": cluster}],
        "resources": CPU_SHARE,
    }
    pod = {"containers": [app], "nodeSelector": {SERVERS_LABEL: "true"}, "terminationGracePeriodSeconds": 1}
    template = {"metadata": {"labels": labels}, "spec": pod}
    pods = resource(kind, name, NAMESPACE, selector={"matchLabels": labels}, template=template) | {"apiVersion": "apps/v1"}
    if port is None:
        return [pods]

    app["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1, "timeoutSeconds": 10}
    return [resource("Service", name, NAMESPACE, selector=labels, ports=[{"port": port}]), pods]


def in_namespace(*arguments: str, cluster: str = "east") -> str:
    return kubectl("-n", NAMESPACE, *arguments, cluster=cluster)


def answers() -> dict[str, str]:
    """The cluster that answers a client in east for each Service, or nothing."""
    client = ("kubectl", "--context=kind-east", "-n", NAMESPACE, "exec", "deployment/client", "--", "timeout", "10", "sh", "-c")
    return {name: run(*client, query, check=False).stdout.strip() for name, query in QUERIES.items()}


def exports(cluster: str) -> list[str]:
    return in_namespace("get", "serviceexports", "-o", "jsonpath={.items[*].metadata.name}", cluster=cluster).split()


def scale(replicas: int) -> None:
    in_namespace("scale", "statefulset/orders", "deployment/queue", "deployment/web", f"--replicas={replicas}")


def warnings(*arguments: str, cluster: str = "east", stdin: str = "") -> str:
    return run("kubectl", f"--context=kind-{cluster}", "-n", NAMESPACE, *arguments, stdin=stdin).stderr


@pytest.fixture(scope="module")
def regional_stores(few_pods: None, workload_image: None) -> Iterator[None]:
    """PostgreSQL has an unusual port, so only its StatefulSet shows its state. Only the port shows the state of Redis."""
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    with applied(namespace, cluster="east"), applied(namespace, cluster="west"):
        for cluster in ("east", "west"):
            orders = workload("StatefulSet", "orders", POSTGRES, cluster, 7432)
            queue = workload("Deployment", "queue", REDIS, cluster, 6379)
            apply(*orders, *queue, *workload("Deployment", "web", WEB, cluster, 8080), cluster=cluster)
        apply(*workload("Deployment", "client", "exec sleep infinity", "east"), cluster="east")

        wait_for(answers, dict.fromkeys(QUERIES, "east"), 180)
        in_namespace("wait", "pods", "--all", "--for=condition=Ready", "--timeout=180s", cluster="west")
        yield


@pytest.fixture
def labeled_stores(regional_stores: None) -> Iterator[None]:
    for cluster in ("east", "west"):
        kubectl("label", "--overwrite", "namespace", NAMESPACE, *LABELS, cluster=cluster)
    wait_for(lambda: "web" in exports("east") and "web" in exports("west"), True)
    yield
    scale(1)
    wait_for(answers, dict.fromkeys(QUERIES, "east"), 180)


@pytest.mark.usefixtures("regional_stores")
def test_dry_run_lists_what_the_labels_would_do() -> None:
    said = warnings("label", "--overwrite", "--dry-run=server", "namespace", NAMESPACE, *LABELS)

    stays = "not exported, and does not fail over, because the Service has"
    assert f"Service orders: {stays} pods of a StatefulSet" in said
    assert f"Service queue: {stays} the port of a data store" in said
    assert "Service web: exported, and fails over" in said


@pytest.mark.usefixtures("labeled_stores")
def test_only_the_stateless_service_fails_over_also_after_a_restart_of_the_agents() -> None:
    assert exports("east") == exports("west") == ["web"]

    # West offers its stores on purpose, so only the decision of east keeps the writes at home.
    offered = [resource("ServiceExport", name, NAMESPACE) for name in ("orders", "queue")]
    with applied(*offered, cluster="west"):
        wait_for(lambda: len(in_namespace("get", "serviceimports", "-o", "name").split()), 3)
        scale(0)
        only_web = {"orders": "", "queue": "", "web": "west"}
        wait_for(answers, only_web)

        replace_pods(SYSTEM, AGENT, "east")
        assert answers() == only_web

        in_namespace("label", "service/queue", "isthmus.dev/cluster-local=failover")
        wait_for(answers, only_web | {"queue": "west"})
        in_namespace("label", "service/queue", "isthmus.dev/cluster-local-")
        wait_for(answers, only_web)


@pytest.mark.usefixtures("labeled_stores")
def test_removal_of_a_label_warns_of_the_failover_that_it_ends(tmp_path: Path) -> None:
    in_namespace("scale", "deployment/web", "--replicas=0")
    wait_for(lambda: answers()["web"], "west")

    ends = "Service web: this change ends a failover in progress"
    remove = ("label", "--dry-run=server", "namespace", NAMESPACE)
    wait_for(lambda: ends in warnings(*remove, "isthmus.dev/cluster-local-", "isthmus.dev/export-"), True)
    wait_for(lambda: ends in warnings(*remove, "isthmus.dev/export-", cluster="west"), True)

    manifest = tmp_path / "namespace.json"
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
    analysis = cli.report("analyze", "--live", "--context=kind-east", str(manifest))
    assert [one["service"] for one in analysis["services"] if one["ends_failover"]] == [f"{NAMESPACE}/web"]


@pytest.mark.usefixtures("labeled_stores")
def test_scope_outlasts_its_export_and_its_service() -> None:
    def scope() -> str:
        field = r"jsonpath={.metadata.annotations.isthmus\.dev/scope}"
        return in_namespace("get", "--ignore-not-found", "serviceexport/scoped", "-o", field, cluster="west")

    def uid() -> str:
        return in_namespace("get", "--ignore-not-found", "serviceexport/scoped", "-o", "jsonpath={.metadata.uid}", cluster="west")

    service = resource("Service", "scoped", NAMESPACE, selector={"app": "web"}, ports=[{"port": 8080}])
    mistyped = resource("ServiceExport", "scoped", NAMESPACE)
    mistyped["metadata"]["annotations"] = {"isthmus.dev/scope": "west,"}
    assert "is not exported until you correct" in warnings("apply", "-f", "-", cluster="west", stdin=json.dumps(mistyped))

    with applied(service, cluster="west"):
        in_namespace("annotate", "--overwrite", "serviceexport/scoped", "isthmus.dev/scope=west", cluster="west")
        for kind in ("serviceexport", "service"):
            old = uid()
            in_namespace("delete", f"{kind}/scoped", cluster="west")
            apply(service, cluster="west")
            wait_for(lambda: uid() not in ("", old), True)  # noqa: B023
            assert scope() == "west"

        assert "scoped" not in in_namespace("get", "serviceimports", "-o", "name")
        in_namespace("annotate", "serviceexport/scoped", "isthmus.dev/scope-", cluster="west")
        wait_for(lambda: "scoped" in in_namespace("get", "serviceimports", "-o", "name"), True)
