"""The clients: a pod in each cluster and namespace, and the machine."""

import json
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from support import clients
from support.lab import AMBIENT, MACHINE, MACHINE_APP, MESHED, PLAIN, POOL, docker, docker_host, pod_field, run, wait_for


@dataclass(frozen=True)
class Caller:
    cluster: str
    namespace: str

    def __str__(self) -> str:
        return f"{self.cluster}/{self.namespace}"

    def inside(self, *command: str) -> clients.Command:
        if self.namespace == MACHINE:
            return ("docker", "--host", docker_host(), "exec", "-i", MACHINE_APP, *command)
        in_client = ("-n", self.namespace, "exec", "-i", "deployment/client", "-c", "app", "--")
        return ("kubectl", "--context", f"kind-{self.cluster}", *in_client, *command)

    def exec(self, *command: str, stdin: str = "") -> str:
        return run(*self.inside(*command), stdin=stdin).stdout

    def call_at(self, calls: Sequence[Sequence[object]], concurrency: int = 1000) -> list[Any]:
        """Each call is its start in seconds, a function of `workload`, and the arguments."""
        command = self.inside("python3", "-m", "workload.client", str(concurrency))
        return list(json.loads(clients.ask(command, json.dumps(calls))))

    def call_all(self, calls: Sequence[Sequence[object]], interval_seconds: float = 0.01) -> list[Any]:
        return self.call_at([(index * interval_seconds, *call) for index, call in enumerate(calls)])

    def call(self, function: str, *arguments: object) -> Any:
        """Runs a function of `workload/calls.py`."""
        return self.call_all([(f"calls.{function}", *arguments)])[0]

    def backends(self) -> int:
        """The number of the sidecar's clusters. Those for both IP families of a port count once."""
        return len(self.exec("curl", "-sS", "http://127.0.0.1:15000/stats?filter=membership_total").splitlines())

    def in_sidecar_process(self, command: str) -> str:
        """Runs on the node, in the sidecar's directory of /proc."""
        pod = pod_field(self.namespace, "client", "metadata.name", self.cluster)
        find = f"for p in $(pgrep -x envoy); do ! grep -qz '^POD_NAME={pod}$' /proc/$p/environ || cd /proc/$p; done"
        return docker("exec", f"{self.cluster}-control-plane", "sh", "-c", f"{find}; {command}")

    @contextmanager
    def during(self, function: str, *arguments: object) -> Iterator[Future[Any]]:
        """The same for a function that runs until the end of the block."""
        flag = uuid.uuid4().hex
        result = POOL.submit(self.call, function, *arguments, flag)
        wait_for(lambda: f"{flag}.begun" in self.exec("ls", "/tmp") or (result.done() and result.result()), True)
        try:
            yield result
        finally:
            self.exec("touch", f"/tmp/{flag}.end")
            result.result()


PLAIN_AND_SIDECAR = [Caller(cluster, namespace) for cluster in ("west", "east") for namespace in (PLAIN, MESHED)]
LOCAL_PLAIN, LOCAL, REMOTE_PLAIN, REMOTE = PLAIN_AND_SIDECAR
LOCAL_AMBIENT, REMOTE_AMBIENT, LOCAL_MACHINE = Caller("west", AMBIENT), Caller("east", AMBIENT), Caller("west", MACHINE)
POD_CALLERS = [*PLAIN_AND_SIDECAR, LOCAL_AMBIENT, REMOTE_AMBIENT]
CALLERS = [*POD_CALLERS, LOCAL_MACHINE]
