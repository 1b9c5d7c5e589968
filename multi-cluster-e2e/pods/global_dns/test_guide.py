"""docs/tasks/global-dns.md, with Unbound as the resolver. `values.yaml` has the chart values of the guide."""

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from support import guides, sample
from support.callers import REMOTE, REMOTE_PLAIN
from support.lab import PLAIN, POOL, SYSTEM, address, apply, docker, kubectl, node_address, nodes, run, wait_for, wait_ready
from support.resources import resource
from support.sample import DEMO

CLUSTERS = ("east", "west")
HOST, ENVOYS = "www.global.example.com", "global-isthmus"
# The second stub zone replaces the root hints. Unbound sends no query to a loopback address.
UNBOUND = """
server:
  interface: {listen}@5353
  access-control: 0.0.0.0/0 allow
  username: ""
  chroot: ""
  directory: /tmp
  pidfile: /tmp/unbound.pid
  logfile: /tmp/unbound.log
  do-ip6: no
  module-config: iterator
stub-zone:
  name: global.example.com
  stub-addr: {east}
  stub-addr: {west}
stub-zone:
  name: .
  stub-addr: 127.0.0.1
"""


@contextmanager
def unbound(name_servers: dict[str, str]) -> Iterator[str]:
    """Runs in a pod of east, and yields its address."""
    listen = address(PLAIN, "client", "east")
    start = "cat >/tmp/unbound.conf && /usr/sbin/unbound -c /tmp/unbound.conf >&2"
    REMOTE_PLAIN.exec("sh", "-c", start, stdin=UNBOUND.format(listen=listen, **name_servers))
    try:
        yield listen
    finally:
        REMOTE_PLAIN.exec("sh", "-c", 'kill "$(cat /tmp/unbound.pid)"')


def expose_name_server(cluster: str, ip: str | None) -> None:
    """`None` reverts it."""
    name = f"ns-{cluster}.example.com" if ip else None
    spec = {"externalIPs": [ip] if ip else None, "externalTrafficPolicy": None}
    patch = {"metadata": {"annotations": {"isthmus.dev/name-server": name}}, "spec": spec}
    kubectl("-n", SYSTEM, "patch", "service/isthmus-global-dns", "--type=merge", "--patch", json.dumps(patch), cluster=cluster)


@contextmanager
def only_whoami_exported_by_east() -> Iterator[None]:
    """The servers reject the drain of a service's only exporter, and other tests leave such services in east."""
    exports = []
    for item in json.loads(kubectl("get", "serviceexports", "--all-namespaces", "-o", "json", cluster="east"))["items"]:
        if item["metadata"]["name"] != "whoami":
            export = resource("ServiceExport", item["metadata"]["name"], item["metadata"]["namespace"], **item.get("spec", {}))
            export["metadata"]["annotations"] = item["metadata"].get("annotations", {})
            exports.append(export)
    try:
        if exports:
            kubectl("delete", "-f", "-", cluster="east", stdin="\n".join(map(json.dumps, exports)))
        yield
    finally:
        if exports:
            apply(*exports, cluster="east")


def kill_envoy(cluster: str) -> None:
    """The kubelet does not restart the Envoy of a terminating pod."""
    in_demo = partial(kubectl, "-n", DEMO, cluster=cluster)
    pod = in_demo(
        "get", "pods", "-l", "gateway.networking.k8s.io/gateway-name=global", "-o", "jsonpath={.items[0].metadata.name}"
    )
    in_demo("scale", f"deployment/{ENVOYS}", "--replicas=0")
    wait_for(lambda: bool(in_demo("get", f"pod/{pod}", "-o", "jsonpath={.metadata.deletionTimestamp}")), True, 15)
    kill = f"for p in $(pgrep -x envoy); do ! grep -qz '^POD_NAME={pod}$' /proc/$p/environ || kill -KILL $p; done; true"
    for node in nodes(cluster):
        docker("exec", node, "sh", "-c", kill)


def answering_clusters() -> set[str]:
    """For 20 requests per second from a sidecar in east."""
    url = f"http://{sample.imported('whoami')}/?[1-60]"
    return set(re.findall(r'"cluster":"(\w+)"', REMOTE.exec("curl", "-sS", "--max-time", "5", "--rate", "20/s", url)))


@pytest.mark.usefixtures("sample_pods", "sidecar_pods")
def test_public_name_follows_a_drain_and_a_dead_ingress(tmp_path: Path) -> None:
    name_servers = {cluster: node_address(cluster) for cluster in CLUSTERS}
    shorter = {"100rps": "10rps", "--over 30s --hold 1m": "--over 1s --hold 6s"}
    variables = {rf"\${cluster.upper()}": ip for cluster, ip in name_servers.items()}
    commands = guides.commands("tasks/global-dns.md", tmp_path, shorter | variables)

    def follow(part: str) -> str:
        """Runs the commands of the guide that contain `part`. Returns their output if one fails."""
        script = "\n".join(command for command in commands if part in command)
        assert script, part
        result = run("sh", "-ec", f"cd '{tmp_path}'\n{script}", check=False, seconds=90)
        return script + result.stdout + result.stderr if result.returncode else ""

    with ExitStack() as stack:
        stack.callback(run, "isthmus", "dns", "revoke", HOST, check=False)
        stack.callback(run, "isthmus", "undrain", "east", "--over=1s", check=False)
        for cluster in CLUSTERS:
            stack.callback(kubectl, "delete", "--ignore-not-found", f"--filename={tmp_path}/gateway.yaml", cluster=cluster)
            stack.callback(kubectl, "-n", DEMO, "annotate", "serviceexport/whoami", "isthmus.dev/capacity-", cluster=cluster)
            stack.callback(expose_name_server, cluster, None)
            expose_name_server(cluster, name_servers[cluster])
        stack.enter_context(only_whoami_exported_by_east())
        resolver = stack.enter_context(unbound(name_servers))

        def resolve() -> list[str]:
            return sample.shell(f"dig +short +tries=1 +timeout=2 -p 5353 @{resolver} {HOST} || true").split()

        # The Envoys start while traffic spills over.
        assert not follow("apply -f gateway.yaml") + follow("dns grant")
        wait_for(answering_clusters, {"east"}, 30)
        assert not follow("annotate serviceexport")
        wait_for(answering_clusters, {"east", "west"}, 45)

        gateways = {}
        for cluster in CLUSTERS:
            wait_ready(DEMO, ENVOYS, cluster)
            gateways[cluster] = kubectl(
                "-n", DEMO, "get", f"service/{ENVOYS}", "-o", "jsonpath={.spec.clusterIP}", cluster=cluster
            )
        assert gateways["east"] != gateways["west"]
        wait_for(resolve, [gateways["east"]], 30)
        request = f"curl -sS --max-time 5 --resolve {HOST}:80:{gateways['east']} http://{HOST}/ || true"
        wait_for(lambda: '"service":"whoami"' in sample.shell(request), True, 15)
        for part in ("dns hosts", "dns check", "dns delegation", "dig +short", "failover simulate", "--dry-run"):
            wait_for(partial(follow, part), "", 15)

        rehearsal = POOL.submit(follow, "failover rehearse")
        try:
            wait_for(resolve, [gateways["west"]], 20)
        finally:
            assert not rehearsal.result()
        wait_for(resolve, [gateways["east"]], 20)

        kill_envoy("east")
        wait_for(resolve, [gateways["west"]], 20)
        # This also spares the next phase the grace period of the pod.
        kill_envoy("west")
        wait_for(lambda: gateways["east"] in resolve(), True, 20)
