"""A game day: docs/runbooks/region-lost.md, followed by an engineer who has only a kubeconfig and the recovery key."""

import json
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import yaml

from support import guides, kind, sample
from support.cli import EAST, WEST, isthmus
from support.gitops import Repository
from support.lab import DEPLOY, POOL, STATE, SYSTEM, apply, kubectl, run, wait_for, wait_ready
from support.sample import DEMO, FAILED

OPTIONS = ("--clusters", "east,west", "--empty")
# The image of the lab. A restart of CoreDNS only saves time.
VALUES = "--set=image.tag=kind,dns.restart=true"


def deploy(cluster: str) -> None:
    """Both clusters run `whoami`. The standby of `checkout` has no pod, and `db` fails over manually."""
    text = (sample.SAMPLES / "common.yaml").read_text().replace("@CLUSTER@", cluster)
    apply(*yaml.safe_load_all(text), cluster=cluster)

    for name in ("checkout", "db"):
        renamed = yaml.safe_load_all(text.replace("whoami", name))
        pods, service, export = (item for item in renamed if item["metadata"]["name"] == name)
        if name == "db":
            export["metadata"]["annotations"] = {"isthmus.dev/failover": "Manual"}
        elif cluster == "west":
            pods["spec"]["replicas"] = 0
        apply(pods, service, export, cluster=cluster)

    for name in ("caller", "whoami", "checkout", "db"):
        wait_ready(DEMO, name, cluster)


def answers(service: str, cluster: str = "west", count: int = 5) -> set[str]:
    """The clusters that answer a pod without a proxy. Each request has one attempt."""
    request = f"curl -sSf --max-time 5 http://{sample.imported(service)}/ 2>&1"
    lines = sample.shell(f'for _ in $(seq {count}); do echo "$({request})"; sleep 0.05; done', cluster).splitlines()
    return {json.loads(line)["cluster"] if line.startswith("{") else f"{FAILED}: {line}" for line in lines}


@contextmanager
def load(*services: str) -> Iterator[set[str]]:
    """Yields all answers so far."""
    seen: set[str] = set()
    stop = threading.Event()

    def send() -> None:
        while not stop.is_set():
            for service in services:
                seen.update(answers(service, count=20))

    sending = POOL.submit(send)
    try:
        yield seen
    finally:
        stop.set()
        sending.result()


def cluster_ips() -> str:
    return kubectl("-n", DEMO, "get", "services", "-o", "jsonpath={range .items[*]}{.metadata.name} {.spec.clusterIP},{end}")


class Runbook:
    """The commands of the runbook, with the names of the lab. They run in `directory`, which has only the recovery key."""

    def __init__(self, directory: Path, without_step: str) -> None:
        shutil.copy(STATE / "recovery-key", directory)
        lab_names = {
            f"(?s)\n## {without_step}\n.*?(?=\n## |$)": "",
            "--context west": WEST,
            "--context east": f"{EAST} --set=dns.restart=true",
            "AGENTS=west": "AGENTS=kind-west",
            "shop/web": "demo/whoami",
            r"\bshop\b": DEMO,
        }
        self.directory = directory
        self.select_agents, *self.commands = guides.commands("runbooks/region-lost.md", directory, lab_names)

    def follow(self, beginning: str, code: int = 0) -> str:
        """Runs the next command."""
        command = self.commands.pop(0)
        assert command.startswith(beginning), command
        script = f"cd '{self.directory}'; export ISTHMUS_HOME=$PWD/home; {self.select_agents}\n{command}"
        result = run("sh", "-c", script, check=False)
        print(f"$ {command}\n{result.stderr}{result.stdout}")
        assert result.returncode == code
        return result.stdout

    def recover_twice(self) -> None:
        self.commands.insert(0, self.commands[0])
        for _ in ("first run", "repetition"):
            assert "The new federation server runs" in self.follow("isthmus recover")
        assert not kubectl("-n", SYSTEM, "get", "trafficoverrides", "-o", "name")


def prepare_loss() -> str:
    """Deploys the applications, and drains west. Returns the cluster IPs in west."""
    for cluster in ("east", "west"):
        deploy(cluster)
    wait_for(partial(answers, "db"), {"east"})

    with load("whoami") as seen:
        isthmus("drain", "west", "--over=2s")
        wait_for(partial(answers, "whoami"), {"east"})
    assert seen <= {"east", "west"}
    return cluster_ips()


def lose_east_and_move_traffic(runbook: Runbook) -> None:
    run(DEPLOY / "setup/kind-cluster.sh", "down", "east", "1", STATE / "config")
    wait_for(partial(answers, "whoami"), {"west"})

    with load("whoami") as seen:
        assert "no answer" in runbook.follow("isthmus status", code=3)
        assert "drained, but no other exporter" in runbook.follow("isthmus explain", code=3)
        runbook.follow("isthmus undrain west")
        runbook.follow("kubectl")
        wait_for(partial(answers, "checkout"), {"west"})
        assert "west" not in answers("db", count=1)
        runbook.follow("isthmus promote")
        wait_for(partial(answers, "db"), {"west"})
    assert seen == {"west"}


def check_result(runbook: Runbook, addresses: str) -> None:
    assert not runbook.commands
    wait_for(partial(answers, "whoami", "east"), {"east"})
    assert answers("db", "east") == {"west"}
    assert set(addresses.split(",")) <= set(cluster_ips().split(","))
    hosts = run("isthmus", "--home", runbook.directory / "home", "dns", "hosts").stdout
    assert "www.example.com" in hosts and "east" in hosts


def test_operator_follows_the_runbook(lab: kind.Lab, tmp_path: Path) -> None:
    lab.create(*OPTIONS)
    isthmus("install", EAST, VALUES)
    isthmus("join", WEST)
    isthmus("dns", "grant", "www.example.com", "--order=east,west")
    addresses = prepare_loss()

    runbook = Runbook(tmp_path, without_step="4. Replace the region, from Git")
    lose_east_and_move_traffic(runbook)

    with load("whoami", "checkout", "db") as seen:
        assert "Nothing has changed" in runbook.follow("isthmus recover")
        runbook.recover_twice()

        runbook.follow("isthmus clusters remove east")
        lab.up(*OPTIONS)
        runbook.follow("isthmus join")
        deploy("east")
        wait_for(partial(answers, "whoami", "east"), {"west"})
        runbook.follow("isthmus undrain east")
        runbook.follow("isthmus check")
    assert seen <= {"west", "east"}
    check_result(runbook, addresses)


def test_operator_follows_the_runbook_while_a_tool_syncs_from_git(lab: kind.Lab, tmp_path: Path) -> None:
    lab.create(*OPTIONS)
    repository = Repository.create(tmp_path, ["east", "west"], servers=["east"])
    repository.declare({"east": {"hosts": {"www.example.com": {"priority": 0}}}})
    repository.deliver_secrets("east")
    repository.sync("east")

    with repository.synced("west"):
        for cluster in ("east", "west"):
            wait_ready(SYSTEM, "isthmus-gateway", cluster)
        addresses = prepare_loss()

        runbook = Runbook(tmp_path, without_step="4. Replace the region")
        lose_east_and_move_traffic(runbook)
        # A sync that replaces objects removes what `promote` has written.
        kubectl("-n", DEMO, "annotate", "serviceexport/db", "isthmus.dev/term-")

        with load("whoami", "checkout", "db") as seen:
            assert kubectl("-n", SYSTEM, "get", "trafficoverrides", "-o", "name")
            # The second command waits for a commit that comes late.
            threading.Timer(10, repository.commit_printed, [runbook.follow("isthmus recover")]).start()
            repository.commit("clusters/east/server.yaml", {"server": {"enabled": False}})
            runbook.recover_twice()

            runbook.follow("isthmus drain east")
            lab.up(*OPTIONS)
            with repository.synced("east"):
                wait_ready(SYSTEM, "isthmus-gateway", "east")
                deploy("east")
                wait_for(partial(answers, "whoami", "east"), {"west"})
                runbook.follow("isthmus undrain east")
                runbook.follow("isthmus check")
        assert seen <= {"west", "east"}
        check_result(runbook, addresses)
