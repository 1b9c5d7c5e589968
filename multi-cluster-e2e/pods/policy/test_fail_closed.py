"""Invalid, unsupported and misplaced policies, and changes of policies while connections are open."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from support.callers import LOCAL, LOCAL_PLAIN, REMOTE
from support.components import without_agents
from support.lab import (
    MESHED,
    PLAIN,
    SYSTEM,
    Json,
    address,
    applied,
    apply,
    host,
    kubectl,
    pod_field,
    replace_pods,
    run,
    wait_for,
    wait_ready,
)
from support.resources import INGRESS, container, deployment, policy, resource
from workload import GREETING, HTTP

pytestmark = pytest.mark.usefixtures("sidecar_pods")
SERVER, IMPORTED = host("server"), host("server", domain="clusterset")
# The agent checks open connections for this long after a change, and Envoy then drains.
CLOSING_SECONDS = 20


def allow(**operation: list[str]) -> Json:
    return policy(rules=[{"to": [{"operation": operation}]}])


def submit(manifest: Json) -> tuple[bool, str]:
    result = run(
        "kubectl", "--context", "kind-west", "apply", "--dry-run=server", "-f", "-", stdin=json.dumps(manifest), check=False
    )
    return result.returncode == 0, result.stderr


def problems() -> str:
    return run("isthmus", "check", check=False).stdout


@contextmanager
def revoked(identity: str) -> Iterator[None]:
    run("isthmus", "trust", "revoke", identity)
    try:
        yield
    finally:
        run("isthmus", "trust", "revoke", identity, "--lift")


def test_admission_rejects_invalid_and_warns_about_unsupported() -> None:
    accepted, message = submit(allow(method=["GET"]))
    assert not accepted and "spec.rules[0].to[0].operation.method" in message and "did you mean methods?" in message
    accepted, message = submit(allow(notPaths=["/a/**"]))
    assert accepted and "Warning" in message
    assert submit(allow(methods=["GET"])) == (True, "")
    # Stands for the webhook of an Istio.
    metadata = {"name": "fake-istio", "labels": {"app": "istiod"}}
    with applied(
        {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": metadata}
    ):
        accepted, message = submit(allow(method=["GET"]))
        assert accepted and "Warning" in message


def test_pods_and_invalid_policies_fail_closed_without_admission() -> None:
    # New agents restore the last valid version of a policy, so this one must never have had one.
    invalid, valid = allow(method=["GET"]), allow(methods=["GET"])
    invalid["metadata"]["name"] = valid["metadata"]["name"] = name = f"invalid-{int(time.time())}"
    with ExitStack() as stack:
        with without_agents():
            stack.enter_context(applied(invalid))
            pods = [resource("Pod", "new", namespace, containers=[container(volumeMounts=[])]) for namespace in (PLAIN, MESHED)]
            assert [submit(pod)[0] for pod in pods] == [True, False], "only pods with a sidecar need the agent"
        wait_for(lambda: LOCAL.call("status", SERVER), 403)
        wait_for(lambda: f"{MESHED}/{name}: is invalid, it fails closed" in problems(), True)
        apply(valid)
        wait_for(lambda: LOCAL.call("status", SERVER), 200)
        wait_for(lambda: "not enforced" in problems(), False)


def test_unusable_jwks_rejects_only_tokens() -> None:
    rules = [
        {"issuer": "a", "jwksUri": f"http://{SERVER}:{HTTP}/status/500"},
        {"issuer": "b", "jwks": '{"keys":[{"kty":"RSA"}]}'},
    ]
    with applied(policy("RequestAuthentication", jwtRules=rules)):
        wait_for(lambda: LOCAL.call("status", SERVER, "/", {"Authorization": "Bearer bad"}), 401)
        assert LOCAL.call("status", SERVER) == 200


def test_policies_of_root_namespace_reach_sidecars_and_ingress() -> None:
    with applied(resource("PeerAuthentication", "test", SYSTEM, mtls={"mode": "STRICT"})):
        wait_for(lambda: LOCAL_PLAIN.call("is_answered", SERVER, GREETING, "", "hello", False), False)
    with applied(resource("AuthorizationPolicy", "test", SYSTEM, action="DENY", rules=[{}])):
        wait_for(lambda: [LOCAL_PLAIN.call("status", name) for name in (SERVER, host(INGRESS, PLAIN))], [403, 403])


def test_user_of_sidecar_never_starts_a_pod_without_one() -> None:
    ordinary, as_proxy = container(volumeMounts=[]), container("other", volumeMounts=[], securityContext={"runAsUser": 1337})
    accepted, message = submit(resource("Pod", "test", containers=[as_proxy]))
    assert not accepted and "1337" in message
    pod = resource("Pod", "test", initContainers=[as_proxy], containers=[ordinary])
    assert "isthmus-proxy" in kubectl("apply", "--dry-run=server", "-o", "json", "-f", "-", stdin=json.dumps(pod))


def test_probe_port_needs_the_secret_and_reveals_no_response() -> None:
    url = f"http://{pod_field(MESHED, 'server', 'status.podIP')}:15100/?user=admin"
    curl = ["curl", "-sS", "-d", "a", "-w", "%{http_code}", url]
    assert LOCAL_PLAIN.exec(*curl) == "403"

    secret = pod_field(MESHED, "server", "spec.containers[0].readinessProbe.httpGet.httpHeaders[0].value")
    assert LOCAL_PLAIN.exec(*curl, "-H", f"isthmus-probe: {secret}") == "200"


def test_change_closes_connections_only_if_it_denies_one() -> None:
    def deny(namespace: str) -> Json:
        return policy(action="DENY", rules=[{"from": [{"source": {"namespaces": [namespace]}}]}])

    wait_for(lambda: [caller.call("status", SERVER) for caller in (LOCAL, LOCAL_PLAIN)], [200, 200])
    with LOCAL.during("hold", SERVER) as denied, LOCAL_PLAIN.during("hold", SERVER) as allowed, applied(deny(MESHED)):
        assert denied.result(60) == "closed"
    assert allowed.result() == "open"

    wait_for(lambda: REMOTE.call("status", IMPORTED), 200)
    other = "spiffe://west.lab/ns/other/sa/default"
    with LOCAL.during("hold", SERVER) as held, REMOTE.during("hold", IMPORTED) as relayed, revoked(other):
        assert relayed.result(60) == "closed", "an east-west gateway cannot see which client is revoked"
        with REMOTE.during("hold", IMPORTED) as remote, applied(deny("other")):
            # The next agent must continue with the filter chains that the first one replaced above.
            replace_pods(SYSTEM, "isthmus-agent")
            time.sleep(CLOSING_SECONDS)
            assert not remote.done() and not held.done()
        with revoked(f"spiffe://west.lab/ns/{MESHED}/sa/default"):
            assert held.result(60) == "closed"
    wait_for(lambda: LOCAL.call("status", SERVER), 200)


def test_denied_pod_stays_out_before_its_status_has_an_address() -> None:
    # The kubelet reports the address only after this hook.
    request = f"curl -sS -o /dev/null -w '%{{http_code}} ' 'http://{SERVER}:{HTTP}/?[1-5]'"
    hook = {"postStart": {"exec": {"command": ["sh", "-c", f"{request} >/tmp/statuses"]}}}
    early = deployment("early", PLAIN, container(lifecycle=hook))
    early["spec"]["template"]["spec"]["serviceAccountName"] = "early"
    in_early = partial(kubectl, "-n", PLAIN, "exec", "deployment/early", "--")
    deny = policy(action="DENY", rules=[{"from": [{"source": {"serviceAccounts": [f"{PLAIN}/early"]}}]}])

    with applied(resource("ServiceAccount", "early", PLAIN), early, deny):
        wait_ready(PLAIN, "early")
        wait_for(lambda: in_early("sh", "-c", request).split(), ["403"] * 5)

        with LOCAL_PLAIN.during("load", SERVER, False) as other_client:
            replace_pods(PLAIN, "early")
        assert in_early("cat", "/tmp/statuses").split() == ["403"] * 5
        assert list(other_client.result()) == ["200"]


def test_sidecar_leaves_the_address_of_a_revoked_pod() -> None:
    stolen = deployment("stolen", MESHED, container())
    stolen["spec"]["template"]["spec"]["serviceAccountName"] = "stolen"

    with applied(resource("ServiceAccount", "stolen"), stolen):
        wait_ready(MESHED, "stolen")
        pod = address(MESHED, "stolen")
        wait_for(lambda: LOCAL.call("status", pod), 200)
        with LOCAL.during("hold", pod) as held, revoked(f"spiffe://west.lab/ns/{MESHED}/sa/stolen"):
            assert held.result(60) == "closed"


def test_ingress_gateway_closes_connections_that_a_new_policy_denies() -> None:
    def deny(address: str) -> Json:
        rules = [{"from": [{"source": {"ipBlocks": [address]}}]}]
        target = {"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "edge"}
        return resource("AuthorizationPolicy", "test", PLAIN, action="DENY", targetRefs=[target], rules=rules)

    with LOCAL_PLAIN.during("hold", host(INGRESS, PLAIN)) as held, applied(deny("192.0.2.1")):
        time.sleep(CLOSING_SECONDS)
        assert not held.done()
        apply(deny("10.0.0.0/8"))
        assert held.result(60) == "closed"
    wait_for(lambda: LOCAL_PLAIN.call("status", host(INGRESS, PLAIN)), 200)
