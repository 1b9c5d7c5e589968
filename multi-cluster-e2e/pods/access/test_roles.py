"""docs/tasks/access.md: people and a job log in through RBAC, and each method answers as the table of roles says."""

import json
import re
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from support import guides
from support.cli import isthmus, report
from support.components import CHART, helm
from support.lab import ROOT, applied, container_address, kubectl, run, wait_for

GUIDE = "tasks/access.md"
PERMISSION_DENIED = 7
JOB = "system:serviceaccount:default:ci"

pytestmark = pytest.mark.usefixtures("bindings")


@dataclass
class Person:
    """Has a kubeconfig for east, and nothing else."""

    directory: Path

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = (f"KUBECONFIG={self.directory}/config", f"ISTHMUS_HOME={self.directory}")
        return run("env", *environment, "isthmus", *arguments, check=False)

    def log_in(self) -> str:
        """Returns the role."""
        result = self.run("login", "--context=kind-east", "--output=json")
        assert result.returncode == 0, result.stderr

        # `post` uses curl, which has no forwarded port, and only the nodes resolve the names of the nodes.
        servers = self.directory / "login/servers"
        servers.write_text(re.sub(r"\w+-control-plane", lambda name: container_address(name[0]), servers.read_text()))
        return str(json.loads(result.stdout)["role"])

    def grpc_status(self, method: str) -> int:
        """Calls with an empty request, which no method that changes something accepts."""
        # A server denies a call before it reads the body, and then resets the stream. curl 7 loses such a response.
        if self.post(method, b"") == PERMISSION_DENIED:
            return PERMISSION_DENIED

        return self.post(method, bytes(5))

    def post(self, method: str, body: bytes) -> int:
        login = self.directory / "login"
        (login / "request").write_bytes(body)
        url = f"https://{(login / 'servers').read_text().split()[0]}/isthmus.federation.v1.Admin/{method}"
        # A server's certificate has a SPIFFE ID, and no host name.
        tls = ("--insecure", "--cert", login / "cert.pem", "--key", login / "key.pem", "--noproxy", "*")
        grpc = ("--http2", "--header", "content-type: application/grpc", "--data-binary", f"@{login}/request")
        headers = run("curl", "-sS", "--max-time", "20", *tls, *grpc, "--dump-header", "-", "--output", login / "response", url)
        return int(re.findall(r"grpc-status: (\d+)", headers.stdout)[0])


def person(directory: Path, user: dict[str, object]) -> Person:
    config = yaml.safe_load(kubectl("config", "view", "--minify", "--raw", cluster="east"))
    config["users"][0]["user"] = user
    (directory / "config").write_text(yaml.safe_dump(config))
    return Person(directory)


def member(directory: Path, name: str, group: str) -> Person:
    """The API server takes an impersonated user like one from an identity provider."""
    admin = yaml.safe_load(kubectl("config", "view", "--minify", "--raw", cluster="east"))["users"][0]["user"]
    return person(directory, admin | {"as": name, "as-groups": [group]})


def methods() -> dict[str, list[str]]:
    """The methods that each role adds."""
    rows = re.findall(r"^\| `(viewer|operator|admin)` \|.*\|(.*)\|$", (ROOT / "docs" / GUIDE).read_text(), re.MULTILINE)
    return {role: re.findall(r"`(\w+)`", cell) for role, cell in rows}


@pytest.fixture(scope="module")
def bindings(mesh: None) -> Iterator[None]:
    *commands, login = guides.section(GUIDE, "Log in")
    assert login.startswith("isthmus login")

    helm("upgrade", "isthmus", CHART, "--reuse-values", "--set=login.operatorsOf={west}", cluster="east")
    try:
        for command in commands:
            run("sh", "-c", command.replace("--context east", "--context kind-east"))
        yield
    finally:
        isthmus("clusters", "allow", "east", "--no-logins")
        kubectl(
            "delete", "--ignore-not-found", "clusterrolebinding", "developers", "west-on-call", "platform", "ci", cluster="east"
        )
        kubectl("delete", "--ignore-not-found", "serviceaccount", "ci", cluster="east")


@pytest.mark.parametrize(("group", "role"), [("developers", "viewer"), ("west-on-call", "operator"), ("platform", "admin")])
def test_each_method_answers_as_the_table_says(tmp_path: Path, group: str, role: str) -> None:
    user = member(tmp_path, "ann@example.com", group)
    assert user.log_in() == role

    table = methods()
    assert list(table) == ["viewer", "operator", "admin"]
    higher_roles = list(table)[list(table).index(role) + 1 :]
    # An empty request would move the leadership. The other roles still call this method.
    called = [name for names in table.values() for name in names if (role, name) != ("admin", "TransferLeadership")]

    denied = {name for name in called if user.grpc_status(name) == PERMISSION_DENIED}
    assert denied == {name for higher in higher_roles for name in table[higher]}


def test_operator_drains_only_its_cluster_and_the_audit_log_names_the_person(tmp_path: Path) -> None:
    olga = member(tmp_path, "olga@example.com", "west-on-call")
    olga.log_in()

    denied = olga.run("drain", "east", "--over=1s", "--force")
    assert denied.returncode == 4 and "needs the role operator of east" in denied.stderr, denied.stderr
    try:
        drained = olga.run("drain", "west", "--over=1s", "--force")
        assert drained.returncode == 0, drained.stderr
    finally:
        isthmus("undrain", "west", "--over=1s")

    lines = [line for line in isthmus("audit", "--last=100").splitlines() if "olga@example.com" in line]
    for expected in ("login .* operator of west", r"call_denied .*Drain: role_required +- +[\d.]+ via east", "100 % -> 0 %"):
        assert any(re.search(expected, line) for line in lines), lines


def test_wildcard_for_the_crds_grants_no_role(tmp_path: Path) -> None:
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "e2e-policies"}}
    rules = [
        {"apiGroups": ["isthmus.dev"], "resources": ["*"], "verbs": ["*"]},
        {"apiGroups": ["certificates.k8s.io"], "resources": ["certificatesigningrequests"], "verbs": ["create", "get"]},
    ]
    binding = role | {
        "kind": "ClusterRoleBinding",
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "e2e-policies"},
        "subjects": [{"kind": "Group", "name": "policy-owners"}],
    }

    with applied(role | {"rules": rules}, binding, cluster="east"):
        paul = member(tmp_path, "paul@example.com", "policy-owners")
        wait_for(lambda: "paul@example.com has no role" in paul.run("login").stderr, True)


def test_login_shows_the_prompt_of_a_credential_plugin(tmp_path: Path) -> None:
    admin = yaml.safe_load(kubectl("config", "view", "--minify", "--raw", cluster="east"))["users"][0]["user"]
    status = {
        "clientCertificateData": b64decode(admin["client-certificate-data"]).decode(),
        "clientKeyData": b64decode(admin["client-key-data"]).decode(),
    }
    api_version = "client.authentication.k8s.io/v1"
    (tmp_path / "credential").write_text(json.dumps({"apiVersion": api_version, "kind": "ExecCredential", "status": status}))

    # Like real plugins, it prompts only while it has no cached credential.
    script = f"cd {tmp_path}; [ -e cached ] || {{ echo 'enter the code 1234' >&2; touch cached; }}; cat credential"
    plugin = {"apiVersion": api_version, "command": "sh", "args": ["-c", script], "interactiveMode": "IfAvailable"}
    result = person(tmp_path, {"exec": plugin}).run("login")

    assert result.returncode == 0 and "enter the code 1234" in result.stderr, result.stderr


def test_job_logs_in_with_its_service_account(tmp_path: Path) -> None:
    kubectl("create", "serviceaccount", "ci", cluster="east")
    job = person(tmp_path, {"token": kubectl("create", "token", "ci", cluster="east").strip()})

    denied = job.run("login")
    assert denied.returncode == 4 and "isthmus-viewer" in denied.stderr, denied.stderr

    kubectl("create", "clusterrolebinding", "ci", "--clusterrole=isthmus-viewer", f"--user={JOB}", cluster="east")
    wait_for(lambda: job.run("login").returncode, 0)
    assert job.log_in() == "viewer"
    assert job.run("clusters").returncode == 0
    assert job.run("token", "list").returncode == 4
    assert JOB in json.dumps(report("audit", "--last=100"))


def test_logins_end_with_the_grant_of_their_cluster(tmp_path: Path) -> None:
    ann = member(tmp_path, "ann@example.com", "platform")
    ann.log_in()

    isthmus("clusters", "allow", "east", "--no-logins")
    try:
        wait_for(lambda: ann.run("clusters").returncode, 4)
        assert "isthmus clusters allow east" in ann.run("login").stderr

        isthmus("clusters", "allow", "east", "--logins=viewer")
        wait_for(lambda: ann.run("login").returncode, 0)
        assert ann.log_in() == "viewer"
    finally:
        isthmus("clusters", "allow", "east", "--logins=admin")
