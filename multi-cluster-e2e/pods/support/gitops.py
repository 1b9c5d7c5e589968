"""A repository from `isthmus gitops init`, and a fake of the tool that syncs it: `helm template`, server-side apply, and pruning."""

import json
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from support import sample
from support.cli import isthmus
from support.lab import POOL, SYSTEM, Json, apply, kubectl, run, wait_ready

# The name of each release, with the name of its values in the repository.
RELEASES = {"isthmus-server": "server", "isthmus": "agent"}
PRUNED_KINDS = (
    "configmaps,secrets,services,serviceaccounts,deployments,statefulsets,poddisruptionbudgets,roles,rolebindings,"
    "clusterroles,clusterrolebindings,validatingwebhookconfigurations"
)
SYNC_INTERVAL_SECONDS = 5


def merge(into: Json, values: Json) -> None:
    for key, value in values.items():
        if isinstance(value, dict) and isinstance(into.get(key), dict):
            merge(into[key], value)
        else:
            into[key] = value


def key_of(item: Json) -> tuple[str, ...]:
    return item["kind"], item["metadata"]["name"], "-n", item["metadata"].get("namespace", "default")


@dataclass(frozen=True)
class Repository:
    path: Path
    # Stands for the secret store.
    secrets: Path

    @staticmethod
    def create(directory: Path, clusters: list[str], servers: list[str]) -> "Repository":
        repository = Repository(directory / "fleet", directory / "secrets")
        flags = [f"--cluster={name}=kind-{name}" for name in clusters]
        flags += [f"--server={name}={name}-control-plane" for name in servers]
        isthmus("gitops", "init", "--clusterset=lab", f"--out={repository.path}", f"--secrets={repository.secrets}", *flags)

        repository.commit("values/common.yaml", {"image": {"tag": "kind", "pullPolicy": "Never"}})
        # kind has no load balancers. A restart of CoreDNS only saves time.
        repository.commit("values/agents.yaml", {"gateway": {"service": {"type": "NodePort"}}, "dns": {"restart": True}})
        return repository

    def read(self, file: str) -> Json:
        path = self.path / file
        return dict(yaml.safe_load(path.read_text())) if path.exists() else {}

    def commit(self, file: str, values: Json) -> None:
        """Keeps the other values of the file."""
        content = self.read(file)
        merge(content, values)

        path = self.path / file
        path.parent.mkdir(exist_ok=True)
        path.with_suffix(".new").write_text(yaml.safe_dump(content))
        path.with_suffix(".new").rename(path)

    def commit_printed(self, output: str) -> None:
        """Commits the values that `isthmus recover` prints below the names of their files."""
        blocks = re.findall(r"^# (\S+\.yaml):.*?\n(.*?)\n\n", output, re.DOTALL | re.MULTILINE)
        assert blocks, output
        for file, values in blocks:
            self.commit(file, yaml.safe_load(values))

    def declare(self, clusters: Json) -> int:
        """Returns the new generation."""
        generation = int(self.read("values/servers.yaml")["server"]["declared"]["generation"]) + 1
        self.commit("values/servers.yaml", {"server": {"declared": {"generation": generation, "clusters": clusters}}})
        return generation

    def value_files(self, cluster: str, release: str) -> list[Path]:
        part = RELEASES[release]
        return [self.path / file for file in ("values/common.yaml", f"values/{part}s.yaml", f"clusters/{cluster}/{part}.yaml")]

    def render(self, cluster: str, release: str) -> str:
        files = [f"--values={file}" for file in self.value_files(cluster, release)]
        return run("helm", "template", release, self.path / "chart", "-n", SYSTEM, "--no-hooks", *files).stdout

    def sync(self, cluster: str, target: str = "") -> list[tuple[str, ...]]:
        """Applies the releases of `cluster`, by default to the cluster with that name. Returns the pruned objects."""
        target = target or cluster
        create_namespace(target)

        pruned = []
        for release in RELEASES:
            command = ("apply", "--server-side", "--force-conflicts", "--field-manager=sync", "-o=json", "-f=-")
            applied = json.loads(kubectl(*command, cluster=target, stdin=self.render(cluster, release)))
            rendered = {key_of(item) for item in applied.get("items", [applied])}

            selector = f"--selector=app.kubernetes.io/instance={release}"
            live = json.loads(kubectl("get", PRUNED_KINDS, "-A", selector, "-o=json", cluster=target))["items"]
            for surplus in {key_of(item) for item in live if "ownerReferences" not in item["metadata"]} - rendered:
                kubectl("delete", "--wait=false", *surplus, cluster=target)
                pruned.append(surplus)
        return pruned

    def deliver_secrets(self, cluster: str, target: str = "") -> None:
        target = target or cluster
        create_namespace(target)
        kubectl("apply", "--server-side", "--force-conflicts", "-f", str(self.secrets / cluster), cluster=target)

    @contextmanager
    def synced(self, cluster: str) -> Iterator[None]:
        """Syncs a cluster again and again."""
        stop = threading.Event()

        def repeat() -> None:
            while not stop.is_set():
                self.deliver_secrets(cluster)
                self.sync(cluster)
                stop.wait(SYNC_INTERVAL_SECONDS)

        syncing = POOL.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            syncing.result()


def create_namespace(cluster: str) -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SYSTEM}}
    kubectl("apply", "--server-side", "-f=-", cluster=cluster, stdin=json.dumps(namespace))


def deploy(cluster: str) -> None:
    """Only this cluster exports the service with its name."""
    text = (sample.SAMPLES / "common.yaml").read_text().replace("@CLUSTER@", cluster).replace("whoami", cluster)
    apply(*yaml.safe_load_all(text), cluster=cluster)
    wait_ready(sample.DEMO, "caller", cluster)


def is_reached(cluster: str) -> bool:
    """Whether a pod in east reaches that service."""
    return sample.answers(sample.imported(cluster), count=1, seconds=3) == {cluster}
