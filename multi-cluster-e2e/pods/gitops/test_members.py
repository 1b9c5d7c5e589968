"""The life of a clusterset in Git: docs/operations/gitops.md. Each test continues with the clusters of the previous one."""

import json
import time
from functools import partial
from pathlib import Path

import pytest

from support import kind
from support.cli import isthmus, problems, report
from support.gitops import RELEASES, Repository, deploy, is_reached
from support.lab import POOL, SYSTEM, Json, kubectl, run, wait_for, wait_ready
from support.sample import DEMO

FIRST = ["east", "west", "south"]
# The kubelet delivers a changed Secret within two minutes.
SECRET_SECONDS = 180
# After this time, a silent cluster whose gateways are unreachable can be replaced.
GONE_SECONDS = 30


@pytest.fixture(scope="module")
def repository(lab: kind.Lab, tmp_path_factory: pytest.TempPathFactory) -> Repository:
    lab.create("--clusters", "east,west,south,north", "--empty")
    return Repository.create(tmp_path_factory.mktemp("gitops"), FIRST, servers=FIRST)


def member(cluster: str) -> Json:
    return next((dict(row) for row in report("clusters")["clusters"] if row["id"] == cluster), {})


def agent_log(cluster: str) -> str:
    selector = "--selector=app.kubernetes.io/name=isthmus-agent"
    return run("kubectl", f"--context=kind-{cluster}", "-n", SYSTEM, "logs", selector, check=False).stdout


def uninstall(cluster: str) -> None:
    kubectl("delete", "namespace", SYSTEM, cluster=cluster)


def declare(repository: Repository, clusters: Json) -> None:
    generation = repository.declare(clusters)
    list(POOL.map(repository.sync, FIRST))
    wait_for(lambda: report("status")["declared_generation"], generation, SECRET_SECONDS)


def versions() -> dict[str, str]:
    kinds = "configmaps,secrets,services,deployments,statefulsets,pods,validatingwebhookconfigurations,crds,clusterroles"
    items = json.loads(kubectl("-n", SYSTEM, "get", kinds, "-o=json"))["items"]
    found = {f"{item['kind']} {item['metadata']['name']}": item["metadata"]["resourceVersion"] for item in items}
    # The agent stores its view there.
    return {name: version for name, version in found.items() if not name.startswith("Secret isthmus-state")}


def test_three_clusters_federate_in_any_order(repository: Repository) -> None:
    repository.sync("south")
    repository.deliver_secrets("west")
    repository.sync("east")
    repository.deliver_secrets("south")
    repository.sync("west")
    repository.deliver_secrets("east")

    list(POOL.map(deploy, FIRST))
    for cluster in FIRST:
        wait_for(partial(is_reached, cluster), True, 300)
    assert "would fail" not in isthmus("check", "--wait=2m")


def test_repeated_sync_changes_nothing(repository: Repository) -> None:
    before = versions()
    assert not repository.sync("west") + repository.sync("west")
    assert versions() == before

    for release in RELEASES:
        kubectl("diff", "--server-side", "--field-manager=sync", "-f=-", stdin=repository.render("west", release))


def test_check_says_whether_a_recovery_would_fail(repository: Repository) -> None:
    assert "commit these values" in isthmus("recover", "--context=kind-west", "--dry-run", "--force")

    def risks() -> list[str]:
        return [f"{risk['cluster']}: {risk['cause']}" for risk in report("check", "--wait=1m").get("recovery_risks", [])]

    kubectl("-n", SYSTEM, "patch", "secret/isthmus-recovery", "--patch", json.dumps({"stringData": {"ca": "00"}}))
    assert risks() == ["kind-west: the recovery key does not decrypt the Secret isthmus-recovery"]

    kubectl("-n", SYSTEM, "delete", "secret/isthmus-recovery")
    wait_for(risks, ["west: it has no Secret isthmus-recovery"], SECRET_SECONDS)
    repository.deliver_secrets("west")


def test_copy_does_not_displace_a_running_cluster(repository: Repository) -> None:
    repository.commit("clusters/copy/agent.yaml", {"cluster": "west"})
    repository.commit("clusters/copy/server.yaml", {"server": {"enabled": False}})
    repository.deliver_secrets("west", target="north")
    repository.sync("copy", target="north")
    wait_for(lambda: "only when that cluster is gone" in agent_log("north"), True, 120)
    assert "agent_refused" in problems()

    kubectl("-n", SYSTEM, "scale", "deployment/isthmus-agent", "--replicas=0")
    wait_for(lambda: member("west")["alive"], False)
    time.sleep(GONE_SECONDS + 10)
    assert "reaches its gateways" in agent_log("north")
    assert is_reached("west")

    uninstall("north")
    repository.sync("west")
    wait_ready(SYSTEM, "isthmus-agent")
    assert "owner_replaced" not in isthmus("audit", "--output=json")


def test_fourth_cluster_is_one_commit(repository: Repository) -> None:
    written = report("gitops", "secrets", "--cluster=north=kind-north", f"--secrets={repository.secrets}")
    repository.deliver_secrets("north")
    repository.commit("clusters/north/agent.yaml", {"cluster": "north"})
    repository.commit("clusters/north/server.yaml", {"server": {"enabled": False}})
    repository.sync("north")

    server = ("-n", SYSTEM, "get", "pod/isthmus-server-0", "-o=jsonpath={.metadata.uid}")
    before = kubectl(*server)
    entry = {"credentialSha256": written["credential_sha256"], "namespaces": [DEMO], "logins": "admin"}
    declare(repository, {"north": entry})

    deploy("north")
    wait_for(partial(is_reached, "north"), True, 120)
    assert kubectl(*server) == before


def test_login_reaches_servers_whose_names_only_the_nodes_resolve(repository: Repository, tmp_path: Path) -> None:
    home = f"--home={tmp_path}"
    isthmus(home, "login", "--context=kind-north", "--agents=kind-east,kind-west,kind-south")
    assert report(home, "status")["clusters"] == len(FIRST) + 1


def test_rebuilt_cluster_returns_with_its_drain_and_grant(repository: Repository) -> None:
    isthmus("drain", "north", "--over=1s", "--force")
    wait_for(lambda: member("north")["traffic"], 0)
    before = member("north")
    uninstall("north")

    repository.deliver_secrets("north")
    repository.sync("north")
    wait_for(lambda: "owner_replaced" in isthmus("audit", "--output=json"), True, 120)
    wait_for(partial(is_reached, "north"), True, 120)

    after = member("north")
    assert (after["traffic"], after["grant"]) == (before["traffic"], before["grant"])
    assert after["traffic"] == 0 and after["grant"]["logins"] == "admin"


def test_removed_cluster_stays_out_and_an_old_declaration_is_named(repository: Repository) -> None:
    isthmus("clusters", "remove", "north", "--force")
    uninstall("north")
    declare(repository, {})
    repository.deliver_secrets("north")
    repository.sync("north")

    wait_for(lambda: "has ended this credential" in agent_log("north"), True, 120)
    assert not member("north")
    assert "ended its credential" in problems()["declaration_differs"]

    repository.commit("values/servers.yaml", {"server": {"declared": {"generation": 1}}})
    repository.sync("east")
    wait_for(lambda: "it has generation 1" in problems().get("declaration_ignored", ""), True, SECRET_SECONDS)
