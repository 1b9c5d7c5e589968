"""Imports where load balancers are forbidden, with the rules of OpenShift, and the switch from VIPs to cluster IPs."""

import base64
import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from support import cli, load
from support.callers import LOCAL_PLAIN, REMOTE, REMOTE_PLAIN
from support.cli import problems
from support.components import AGENT
from support.fake_cni import enforced
from support.lab import MESHED, PLAIN, SYSTEM, Json, applied, host, kubectl, replace_pods, wait_for
from support.resources import admitting, resource, server, wait_reachable
from workload import HTTP

pytestmark = pytest.mark.usefixtures("sidecar_pods")
east = partial(kubectl, cluster="east")


def restricted_endpoints() -> list[Json]:
    """What the admission plugin RestrictedEndpointsAdmission of OpenShift demands for the addresses of pods."""
    slices = {"apiGroups": ["discovery.k8s.io"], "apiVersions": ["v1"], "operations": ["*"], "resources": ["endpointslices"]}
    check = "group('discovery.k8s.io').resource('endpointslices').subresource('restricted').namespace(request.namespace)"
    is_agent = {"name": "agent", "expression": f"request.userInfo.username.endsWith('{AGENT}')"}
    policy = {
        "matchConstraints": {"resourceRules": [slices]},
        "matchConditions": [is_agent],
        "validations": [{"expression": f"authorizer.{check}.check('create').allowed()"}],
    }
    binding = {"policyName": "restricted", "validationActions": ["Deny"]}
    return [
        {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "restricted"}, "spec": spec}
        for kind, spec in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)]
    ]


def test_import_needs_no_load_balancer_and_follows_the_rule_of_openshift() -> None:
    quota = resource("ResourceQuota", "quota", PLAIN, hard={"services.loadbalancers": "0"})
    with applied(quota, *restricted_endpoints(), cluster="east"), applied(*server("web", PLAIN)):
        wait_reachable("web", PLAIN)
        for caller in (REMOTE_PLAIN, REMOTE):
            assert caller.call("status", host("web-clusterset", PLAIN)) == 200


@pytest.mark.slow
def test_rejected_write_is_a_problem_until_it_succeeds() -> None:
    with applied(*server("rejected", PLAIN)[:2]):
        with applied(resource("ResourceQuota", "quota", PLAIN, hard={"services": "0"}), cluster="east"):
            wait_for(partial(east, "-n", PLAIN, "get", "resourcequota/quota", "-o", "jsonpath={.status.hard.services}"), "0")
            with applied(resource("ServiceExport", "rejected", PLAIN)):
                wait_for(lambda: "rejected-clusterset" in problems().get("writes_rejected", ""), True)
                assert "exceeded quota" in problems()["writes_rejected"]
        wait_for(lambda: "writes_rejected" in problems(), False)


@contextmanager
def installed_by_the_previous_release(cluster: str) -> Iterator[None]:
    """Its agents did not record a default for the addresses of imports."""
    system = partial(kubectl, "-n", SYSTEM, cluster=cluster)

    def store(text: str) -> None:
        system("patch", f"secret/{AGENT}", "--patch", json.dumps({"stringData": {"agent.json": text}}))

    current = base64.b64decode(system("get", f"secret/{AGENT}", "-o", r"jsonpath={.data.agent\.json}")).decode()
    store(json.dumps({key: value for key, value in json.loads(current).items() if key != "cluster_ips"}))
    try:
        replace_pods(SYSTEM, AGENT, cluster)
        yield
    finally:
        store(current)


@pytest.mark.slow
@pytest.mark.usefixtures("load_pods")
def test_existing_installation_keeps_its_vips_and_switches_without_a_failed_request() -> None:
    paths = {caller: load.BETWEEN_CLUSTERS[caller] for caller in (REMOTE_PLAIN, REMOTE)}
    name = host("west", MESHED, "clusterset")
    of_service = partial(east, "-n", MESHED, "get", "service/west-clusterset", "-o")

    def resolved() -> str:
        return REMOTE_PLAIN.exec("getent", "ahostsv4", name).split()[0]

    with installed_by_the_previous_release("east"):
        wait_for(lambda: resolved().startswith("247.240."), True)
        vip = resolved()
        wait_for(partial(REMOTE_PLAIN.call, "status", vip), 200)
        # The clients of a load resolve each name once, so they keep using the VIP.
        with load.load(paths, creates_pods=False) as with_vips:
            cli.isthmus("upgrade", cli.EAST, "--set=imports.addresses=clusterIP")
            wait_for(resolved, of_service("jsonpath={.spec.clusterIP}"))
        with load.load(paths, creates_pods=False) as with_cluster_ips:
            cli.isthmus("upgrade", cli.EAST, "--set=imports.keepVips=false")
            wait_for(partial(of_service, "jsonpath={.spec.type}"), "ClusterIP")
    for results in (with_vips, with_cluster_ips):
        assert results.counts["request"] > 0 and not results.failures, results


@pytest.mark.slow
def test_network_policy_holds_for_a_client_that_keeps_using_the_vip() -> None:
    def reaches(address: str) -> bool:
        return isinstance(LOCAL_PLAIN.call("responder", address, "", "/", HTTP), str)

    def resolved() -> str:
        return LOCAL_PLAIN.exec("getent", "ahostsv4", host("kept", PLAIN, "clusterset")).split()[0]

    try:
        with installed_by_the_previous_release("west"), applied(*server("kept", PLAIN)):
            wait_reachable("kept", PLAIN)
            vip = resolved()
            assert vip.startswith("247.240.")
            with applied(admitting("kept", PLAIN, SYSTEM, PLAIN)), enforced(PLAIN, "west"):
                wait_for(lambda: resolved() != vip and reaches(vip), True)
            with applied(admitting("kept", PLAIN, SYSTEM)), enforced(PLAIN, "west"):
                wait_for(partial(reaches, vip), False)
                assert REMOTE_PLAIN.call("status", host("kept", PLAIN, "clusterset")) == 200
    finally:
        cli.isthmus("upgrade", cli.WEST, "--set=imports.addresses=clusterIP,imports.keepVips=false")
