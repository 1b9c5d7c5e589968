"""An ordinary error is named in each place where an operator looks, and a restart changes no traffic."""

import json
import subprocess
from collections.abc import Iterator
from functools import partial
from urllib.parse import urlsplit

import pytest

from sample.invalid import CASES, REJECTS, Case, service
from support.cli import fails, isthmus
from support.components import AGENT, SERVER, agent_pages, leader, pods_of, without_agents
from support.dashboard import read, sign_in
from support.lab import ENVIRONMENT, POOL, SYSTEM, Json, applied, apply, host, kubectl, run, wait_for
from support.resources import resource
from support.sample import DEMO, FAILED, answers, imported

pytestmark = pytest.mark.usefixtures("sample_pods")
each_case = pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)


def ignored() -> list[Json]:
    problems = json.loads(run("isthmus", "check", "--output=json", check=False).stdout)["problems"]
    return [item for problem in problems if problem["problem"] == "resources_ignored" for item in problem["resources"]]


def is_in_check(case: Case) -> bool:
    kind, name = case.resource["kind"], case.resource["metadata"]["name"]
    return any(it["kind"] == kind and it["name"].endswith(name) and case.cause in it["cause"] for it in ignored())


def describe(case: Case) -> str:
    """With the conditions and the Events."""
    kind, metadata = case.resource["kind"], case.resource["metadata"]
    selector = f"--field-selector=involvedObject.kind={kind},involvedObject.name={metadata['name']}"
    if kind in ("Service", "Namespace"):
        return kubectl("get", "events", "-A", selector, "-o", "jsonpath={..message}")
    return kubectl("-n", metadata["namespace"], "get", kind, metadata["name"], "-o", "jsonpath={.status.conditions[*].message}")


def wait_for_responses() -> None:
    list(POOL.map(lambda case: wait_for(partial(answers, imported(case.service), 1), {"west"}), CASES))


@pytest.fixture(scope="module")
def exports(sample_pods: None) -> Iterator[None]:
    names = [case.service for case in CASES]
    with applied(*map(service, names), *(resource("ServiceExport", name, DEMO) for name in names)):
        wait_for_responses()
        yield
    wait_for(ignored, [])


@pytest.fixture(scope="module")
def errors(exports: None) -> Iterator[None]:
    """All agent pods are replaced, and meanwhile the webhook blocks no write."""
    with without_agents():
        apply(*(case.resource for case in CASES))
    yield

    kubectl("label", "namespace", DEMO, "isthmus.dev/inject-")
    others = [case.resource for case in CASES if case.resource["kind"] != "Namespace"]
    kubectl("delete", "--ignore-not-found", "-f", "-", stdin="\n".join(map(json.dumps, others)))


@pytest.mark.parametrize("case", [case for case in CASES if case.in_files], ids=lambda case: case.name)
def test_analyze_names_the_cause(case: Case) -> None:
    documents = [case.resource] if case.resource["kind"] == "Service" else [service(case.service), case.resource]
    result = run("isthmus", "analyze", "-", stdin="\n---\n".join(map(json.dumps, documents)), check=False)
    assert case.cause in result.stdout
    assert result.returncode == (case.webhook == REJECTS)


@pytest.mark.parametrize("case", [case for case in CASES if case.webhook], ids=lambda case: case.name)
def test_webhook_names_the_cause(case: Case, exports: None) -> None:
    command = ("kubectl", "--context=kind-west", "apply", "--dry-run=server", "-f", "-")
    result = run(*command, stdin=json.dumps(case.resource), check=False)
    assert case.cause in result.stderr
    assert result.returncode == (case.webhook == REJECTS)


def test_valid_policy_with_a_weight_of_zero_is_accepted(exports: None) -> None:
    policy = resource("FailoverPolicy", "valid", DEMO, services=["whoami"], weights={"west": 100, "east": 0})
    with applied(policy, cluster="east"):
        for condition in ("Accepted", "ResolvedRefs"):
            kubectl("-n", DEMO, "wait", f"--for=condition={condition}", "failoverpolicy/valid", cluster="east")
        assert "ACCEPTED   RESOLVED" in kubectl("-n", DEMO, "get", "failoverpolicies", cluster="east")
        wait_for(partial(answers, imported("whoami"), 20), {"west"})


def test_explain_names_the_target_port() -> None:
    wrong = service("wrong-port")
    wrong["spec"]["ports"][0]["targetPort"] = 9999

    def explain() -> bool:
        assert answers(imported("wrong-port"), 3, seconds=2) == {FAILED}
        result = run("isthmus", "explain", f"http://{imported('wrong-port')}/", "--from=east", check=False)
        assert "isthmus check" not in result.stderr
        return "fail on their port 9999" in result.stdout

    with applied(wrong, resource("ServiceExport", "wrong-port", DEMO)):
        wait_for(explain, True)


def test_explain_names_the_missing_namespace() -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "only-west"}}
    exported = [resource("Service", "web", "only-west", ports=[{"port": 80}]), resource("ServiceExport", "web", "only-west")]
    explain = ("explain", host("web", "only-west", "clusterset"), "--from=east")
    with applied(namespace, *exported):
        wait_for(lambda: "lacks the namespace" in run("isthmus", *explain, check=False).stdout, True)
        fails(*explain, cause="lacks the namespace", next_step="kubectl create namespace only-west")


@each_case
def test_status_check_and_explain_name_the_cause(case: Case, errors: None) -> None:
    wait_for(partial(is_in_check, case), True)
    wait_for(lambda: case.cause in describe(case), True)
    assert case.cause in run("isthmus", "explain", case.service, "-n", DEMO, "--from=west", check=False).stdout


def test_new_agent_pods_keep_the_last_valid_settings(errors: None) -> None:
    wait_for_responses()
    old = pods_of(AGENT)
    kubectl("-n", SYSTEM, "delete", "pods", *old)
    kubectl("-n", SYSTEM, "rollout", "status", f"deployment/{AGENT}", "--timeout=120s")
    wait_for(lambda: leader() in set(pods_of(AGENT)) - set(old), True)

    wait_for(partial(is_in_check, CASES[0]), True)
    for case in CASES:
        assert answers(imported(case.service), 1) == {"west"}, case.name


def test_dashboard_and_metrics_name_the_errors(errors: None) -> None:
    wait_for(lambda: all(map(is_in_check, CASES)), True)
    assert "[resources_ignored]" in isthmus("status")
    assert 'isthmus_agent_source_problems{reason="unknown_cluster"} 0' not in agent_pages(leader(), ["/metrics"])[0]

    metrics = kubectl("get", "--raw", f"/api/v1/namespaces/{SYSTEM}/pods/{SERVER}-0:7402/proxy/metrics")
    assert any('problem="resources_ignored"' in line and line.endswith(" 1") for line in metrics.splitlines())

    environment = ENVIRONMENT | {"BROWSER": "true"}
    with subprocess.Popen(["isthmus", "dashboard", "-o=json"], env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            url = json.loads(process.stdout.readline())["url"]
            page = read(urlsplit(url).port or 0, "/dashboard/api/v1/overview", sign_in(url))
        finally:
            process.terminate()
    assert [case.name for case in CASES if case.cause not in page] == []
