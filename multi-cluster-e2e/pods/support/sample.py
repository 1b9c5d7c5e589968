"""The sample application of `make kind`. Its pod `caller` has no proxy."""

import json
import re
from functools import partial

from support.lab import DEPLOY, applied, clusters, docker, host, kubectl, wait_for
from support.resources import resource

DEMO = "demo"
SAMPLES = DEPLOY / "kind/samples"
FAILED = "failed"


def imported(service: str) -> str:
    return host(service, DEMO, "clusterset")


ECHO = imported("echo")


def shell(script: str, cluster: str = "east") -> str:
    """Enters the pod `caller` from its node, which also works without an API server."""
    enter = 'nsenter --target "$(pgrep -o -f -- "--service [c]aller ")" --mount --net --uts --ipc --pid -- sh -c "$0"'
    return docker("exec", f"{cluster}-control-plane", "sh", "-c", enter, script)


def dig(name: str, record: str = "A", cluster: str = "east") -> list[str]:
    """The data of the records, or else the status."""
    command = ["dig", "+noall", "+comments", "+answer", name, record]
    output = kubectl("-n", DEMO, "exec", "deployment/caller", "--", *command, cluster=cluster)
    return sorted(re.findall(rf"\sIN\s+{record}\s+(.+)", output)) or re.findall(r"status: (\w+)", output)


def answers(target: str, count: int = 10, field: str = "cluster", attempts: int = 1, seconds: int = 8) -> set[str]:
    """Sends requests from east. Returns a field of each response, or FAILED. CoreDNS waits about 4 s for an agent that restarts."""
    request = f"for _ in $(seq {attempts}); do curl -sSf --max-time {seconds} http://{target}/ 2>&1 && break; done | tail -n 1"
    lines = shell(f'for _ in $(seq {count}); do echo "$({request})"; done').splitlines()
    for error in {line for line in lines if not line.startswith("{")}:
        print(f"{target}: {error}")
    return {json.loads(line)[field] if line.startswith("{") else FAILED for line in lines}


def wait_for_new_export() -> None:
    with applied(resource("ServiceExport", "private", DEMO)):
        wait_for(partial(answers, imported("private"), 1), {"west"})
    wait_for(partial(dig, imported("private")), ["NXDOMAIN"])


def check_udp(count: int) -> None:
    """Sends queries from east. Only the DNS server of west knows the Service `private`."""
    expected = kubectl("-n", DEMO, "get", "service/private", "-o", "jsonpath={.spec.clusterIP}")
    query = f"dig -4 @{host('kube-dns', 'kube-system', 'clusterset')}. +short +tries=1 +timeout=2"
    name = host("private", DEMO)
    with applied(resource("ServiceExport", "kube-dns", "kube-system")):
        wait_for(lambda: shell(f"{query} +tcp {name} || true").strip(), expected)
        # Each query has another source port, so each is a session.
        assert shell(f"{query} +notcp {' '.join([name] * count)}").split() == [expected] * count


def set_up() -> None:
    """Without the cluster south, west also runs its headless Service."""
    files = [*((cluster, "common") for cluster in clusters()), ("west", "west"), (clusters()[-1], "south")]
    for cluster, name in files:
        text = (SAMPLES / f"{name}.yaml").read_text().replace("@CLUSTER@", cluster)
        kubectl("apply", "-f-", cluster=cluster, stdin=text.replace("scope: south", f"scope: {clusters()[-1]}"))
    for cluster in clusters():
        kubectl("-n", DEMO, "wait", "--for=condition=Available", "deployment", "--all", "--timeout=120s", cluster=cluster)
    kubectl("-n", DEMO, "rollout", "status", "statefulset/nodes", "--timeout=120s", cluster=clusters()[-1])
    wait_for(partial(answers, ECHO), {"west"})
