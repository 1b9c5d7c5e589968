"""The commands of the guides about sidecars, routing, ingress and security, and what these guides promise."""

import re
from collections.abc import Iterator
from functools import partial

import pytest

from support import guides
from support.lab import HERE, ROOT, applied, kubectl, pod_field, run, wait_for
from support.resources import resource
from support.sample import DEMO, ECHO, FAILED, SAMPLES, answers

pytestmark = pytest.mark.smoke
SHOP = "shop"
CLIENT = "URI=spiffe://east.lab/ns/shop/sa/client"
ADD_SIDECARS, SHOW_CLIENT, REQUIRE_MTLS, AUTHORIZE = guides.blocks("tasks/sidecars.md")
shop = partial(kubectl, "-n", SHOP, cluster="east")


def problem(commands: str) -> str:
    """Runs commands for east. Returns their output if one fails."""
    context = 'kubectl() { command kubectl --context kind-east "$@"; }; isthmus() { command isthmus "$@" --context kind-east; }'
    result = run("sh", "-ec", f"cd '{ROOT}'; {context}\n{commands}", check=False)
    return commands + result.stdout + result.stderr if result.returncode else ""


def follow(*blocks: str) -> None:
    """A proxy has a resource shortly after the command that creates it."""
    for block in blocks:
        wait_for(partial(problem, block), "")


def get(url: str, deployment: str = "client") -> str:
    return shop("exec", f"deployment/{deployment}", "-c", deployment, "--", "curl", "-sSf", "--max-time", "5", url)


@pytest.fixture(scope="module", autouse=True)
def pods_with_sidecars(sample_pods: None) -> Iterator[None]:
    shop("delete", "namespace", SHOP, "--ignore-not-found")
    assert not problem(ADD_SIDECARS)
    wait_for(lambda: len(shop("get", "pods", "-o", "name").split()), 2)
    shop("apply", "-f", str(HERE / "sample/shop.yaml"))
    yield
    shop("delete", "namespace", SHOP, "--wait=false")


@pytest.fixture
def clean_up() -> Iterator[None]:
    yield
    samples = ("canary", "clusters", "external", "gateway", "strict", "access", "tokens", "limits", "egress")
    kubectl("delete", "--ignore-not-found", *(f"--filename={SAMPLES}/{name}.yaml" for name in samples), cluster="east")


def test_server_sees_the_service_account_of_the_client() -> None:
    assert not problem(SHOW_CLIENT)
    assert CLIENT in get("http://web:81/"), "the sidecar detects the protocol of this port"
    assert '"cluster":"west"' in get(f"http://{ECHO}/")


def test_job_with_a_sidecar_completes() -> None:
    shop("wait", "--timeout=90s", "--for=condition=Complete", "job/job")


def test_event_says_why_a_pod_has_no_sidecar() -> None:
    wait_for(lambda: "hostNetwork" in shop("get", "events", "--field-selector=reason=NoSidecar"), True)


def test_unknown_service_is_reported_in_the_status_and_an_event() -> None:
    rules = [{"route": [{"destination": {"host": "nowhere"}}]}]
    with applied(resource("VirtualService", "unresolved", SHOP, hosts=["nowhere"], http=rules), cluster="east"):
        wait_for(lambda: "UnknownService" in shop("get", "virtualservice/unresolved", "-o", "jsonpath={.status}"), True)
        wait_for(lambda: "UnknownService" in shop("get", "events", "--field-selector=involvedObject.name=unresolved"), True)


@pytest.mark.usefixtures("clean_up")
def test_strict_refuses_plaintext_but_not_probes() -> None:
    def answered_probes() -> int:
        stats = get("http://127.0.0.1:15000/stats?filter=^http.probe_.*downstream_rq_2xx", "web")
        return sum(map(int, re.findall(r": (\d+)", stats)))

    assert answers("web.shop", 1) == {"east"}
    assert not problem(REQUIRE_MTLS)
    wait_for(partial(answers, "web.shop", 1), {FAILED})
    assert CLIENT in get("http://pods:8080/"), "the headless Service resolves to the address of the pod"
    before = answered_probes()
    wait_for(lambda: answered_probes() >= before + 3, True)
    # One failed probe would restart the container, or make it unready.
    assert pod_field(SHOP, "web", "status.containerStatuses[*]['restartCount','ready']", "east") == "0 true"


@pytest.mark.usefixtures("clean_up")
@pytest.mark.parametrize("guide", ["tasks/ingress.md", "tasks/routing.md"])
def test_commands_of_the_guide_work(guide: str) -> None:
    follow(*guides.blocks(guide))


@pytest.mark.parametrize("guide", ["tasks/sidecars.md", "tasks/routing.md", "tasks/security.md", "tasks/ingress.md"])
def test_guide_shows_the_yaml_of_the_samples(guide: str) -> None:
    samples = "".join(path.read_text() for path in SAMPLES.glob("*.yaml"))
    blocks = guides.BLOCK.findall((ROOT / "docs" / guide).read_text())
    shown = [document for language, block in blocks if language == "yaml" for document in block.split("---\n")]
    assert shown
    assert [document for document in shown if document not in samples] == []


@pytest.mark.usefixtures("clean_up")
def test_commands_for_policies_work() -> None:
    follow(REQUIRE_MTLS, AUTHORIZE, *guides.blocks("tasks/security.md"))


def test_pod_needs_no_privileges_with_the_capture_daemon_set() -> None:
    manifests = str(HERE / "sample/restricted.yaml")
    call = ["exec", "restricted", "-c", "app", "--", "sh", "-c", "curl -s --max-time 5 http://restricted.demo/ || true"]
    kubectl("apply", "-f", manifests)
    try:
        kubectl("-n", DEMO, "wait", "--timeout=90s", "--for=condition=Ready", "pod/restricted")
        wait_for(lambda: "URI=spiffe://west.lab/ns/demo/sa/default" in kubectl("-n", DEMO, *call), True)
    finally:
        kubectl("delete", "--wait=false", "-f", manifests)
