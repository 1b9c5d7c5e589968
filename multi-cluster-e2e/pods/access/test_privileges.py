"""docs/reference/permissions.md, as the API server sees it."""

import json
import re
from pathlib import Path

import pytest
import yaml

from support.components import AGENT, CHART, helm
from support.lab import SYSTEM, Json, kubectl, run, wait_for

pytestmark = pytest.mark.usefixtures("mesh")

AS_AGENT = f"--as=system:serviceaccount:{SYSTEM}:{AGENT}"
# The namespace of the DaemonSets.
NODES = "kube-system"
READING = {"get", "list", "watch"}
# The verbs other than get, list and watch, and all access to Secrets. The lab has all features.
EXPECTED = yaml.safe_load((Path(__file__).parent / "permissions.yaml").read_text())


def permissions(account: str, namespace: str, home: str = SYSTEM) -> set[str]:
    """The lines of `kubectl auth can-i --list` that other service accounts lack, with one verb each."""

    def listed(user: str) -> set[str]:
        text = kubectl("auth", "can-i", "--list", "--no-headers", "-n", namespace, f"--as=system:serviceaccount:{user}")
        rows = re.findall(r"^(\S+) +\[\] +\[(.*?)\] +\[(.*)\]$", text, re.MULTILINE)
        return {f"{verb} {kind} {names}".strip() for kind, names, verbs in rows for verb in verbs.split()}

    return listed(f"{home}:{account}") - listed("default:default")


def sensitive(found: set[str]) -> set[str]:
    """Without the status of mesh resources, and the numbered Secrets of the agent."""
    is_status = re.compile(r"\.(istio\.io|isthmus\.dev|gateway\.networking\.k8s\.io|x-k8s\.io)/status$")
    kept = {line for line in found if line.split()[0] not in READING or line.split()[1] == "secrets"}
    return {re.sub(r"isthmus-state-\w+", "isthmus-state-*", line) for line in kept if not is_status.search(line)}


def as_agent(*arguments: str, stdin: str = "") -> str:
    """The error of a write that changes nothing."""
    return run("kubectl", "--context=kind-west", AS_AGENT, "--dry-run=server", *arguments, stdin=stdin, check=False).stderr


def deployment(namespace: str, **pod: object) -> str:
    labels = {"app": "agent-test"}
    spec = {"automountServiceAccountToken": False, "containers": [{"name": "app", "image": "none"}]} | pod
    body = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
    return json.dumps(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a", "namespace": namespace}, "spec": body}
    )


def pod_spec(workload: str, namespace: str = SYSTEM) -> Json:
    return dict(json.loads(kubectl("-n", namespace, "get", workload, "-o", "json"))["spec"]["template"]["spec"])


@pytest.mark.parametrize("account", ["isthmus-server", "isthmus-gateway", "isthmus-node", "isthmus-global-dns"])
def test_component_has_no_permissions(account: str) -> None:
    home = NODES if account == "isthmus-node" else SYSTEM
    kubectl("-n", home, "get", "serviceaccount", account)
    for namespace in (SYSTEM, "kube-system", "default"):
        assert permissions(account, namespace, home) == set()


def test_capture_only_reads_pods() -> None:
    assert permissions("isthmus-capture", SYSTEM, NODES) == {"list pods", "watch pods"}


def test_agent_has_only_the_listed_permissions() -> None:
    everywhere = sensitive(permissions(AGENT, "default"))
    found = {"all namespaces": sorted(everywhere)}
    for namespace in (SYSTEM, "kube-system"):
        found[namespace] = sorted(sensitive(permissions(AGENT, namespace)) - everywhere)

    assert found == EXPECTED, yaml.safe_dump(found)


@pytest.mark.parametrize(("values", "allowed"), [("agent.write=true", "services"), ("agent.write=false", "tokenreviews")])
def test_default_agent_runs_no_pods_and_reads_no_key_of_a_server(values: str, allowed: str) -> None:
    """Binds the roles of a default installation to another account."""
    release = ("other", CHART, "--set=cluster=west,clusterset=lab,servers={s:7400}", f"--set={values}")
    rendered = yaml.safe_load_all(helm("template", *release, "--no-hooks").replace("name: isthmus-", "name: other-"))
    roles = "\n".join(json.dumps(item) for item in rendered if item and "rbac.authorization" in item["apiVersion"])

    kubectl("create", "-f-", stdin=roles)
    try:
        wait_for(lambda: any(line.startswith(f"create {allowed}") for line in permissions("other-agent", "default")), True)
        outside = sensitive(permissions("other-agent", "default") | permissions("other-agent", "kube-system"))
        inside = sensitive(permissions("other-agent", SYSTEM))
    finally:
        kubectl("delete", "-f-", stdin=roles)

    assert not [
        line
        for line in outside | (inside - {"create pods/eviction"})
        if re.match(r"\w+ (deployments|pods|serviceaccounts|mutating)\S*(?<!/status)( |$)", line)
    ]
    assert not [line for line in outside if "secrets" in line]
    assert not [line for line in inside if re.match(r"(get|list|watch) secrets($|.*clusterset-ca)", line)]
    if values == "agent.write=false":
        assert outside == {"create tokenreviews.authentication.k8s.io"}


def test_agent_changes_only_the_ca_of_its_webhooks() -> None:
    def patch(path: str, value: object) -> str:
        change = json.dumps([{"op": "add", "path": f"/webhooks/0/{path}", "value": value}])
        return as_agent("patch", "mutatingwebhookconfiguration", "isthmus-sidecars", "--type=json", "--patch", change)

    assert patch("clientConfig/caBundle", "YQ==") == ""
    widened = {"namespaceSelector": {}, "rules/0/resources": ["*"], "clientConfig": {"url": "https://other.invalid"}}
    for path, value in widened.items():
        assert "only the caBundle" in patch(path, value), path


def test_agent_runs_only_unprivileged_pods_outside_of_kube_system() -> None:
    assert as_agent("create", "-f-", stdin=deployment("default")) == ""
    assert "no pods in kube-system" in as_agent("create", "-f-", stdin=deployment("kube-system"))

    key = {"name": "key", "secret": {"secretName": "isthmus-clusterset-ca"}}
    privileged = {"name": "app", "image": "none", "securityContext": {"privileged": True}}
    specs: list[Json] = [
        {"volumes": [key]},
        {"hostPID": True},
        {"automountServiceAccountToken": True},
        {"containers": [privileged]},
    ]
    for pod in specs:
        assert "may have no Secret" in as_agent("create", "-f-", stdin=deployment(SYSTEM, **pod)), pod

    account = json.dumps({"spec": {"template": {"spec": {"serviceAccountName": "default"}}}})
    assert "only restart CoreDNS" in as_agent("-n", "kube-system", "patch", "deployment/coredns", "--patch", account)
    assert "that it has created" in as_agent("-n", SYSTEM, "patch", "deployment/isthmus-gateway", "--patch", account)


def test_agent_creates_no_token_of_a_service_account() -> None:
    metadata = {"name": "isthmus-state-b63", "annotations": {"kubernetes.io/service-account.name": "default"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"}
    assert "no token of a service account" in as_agent("-n", SYSTEM, "create", "-f-", stdin=json.dumps(secret))


def test_exposed_processes_have_no_access_to_keys_or_nodes() -> None:
    name_server = pod_spec("deployment/isthmus-global-dns")
    assert name_server["automountServiceAccountToken"] is False
    assert [set(volume) for volume in name_server["volumes"]] == [{"name", "configMap"}]
    assert "global-dns" not in [port["name"] for port in pod_spec(f"deployment/{AGENT}")["containers"][0]["ports"]]

    node_proxy = pod_spec("daemonset/isthmus-node", NODES)
    assert not node_proxy.get("hostPID")
    assert [volume["hostPath"]["path"] for volume in node_proxy["volumes"] if "hostPath" in volume] == ["/run/isthmus-node"]
    assert not {"SYS_PTRACE", "SYS_CHROOT"} & set(node_proxy["containers"][0]["securityContext"]["capabilities"]["add"])
