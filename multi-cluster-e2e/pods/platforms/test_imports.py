"""Imports where load balancers are forbidden, with the rules of OpenShift."""

from functools import partial

import pytest

from support.callers import REMOTE, REMOTE_PLAIN
from support.cli import problems
from support.components import AGENT
from support.lab import PLAIN, Json, applied, host, kubectl, wait_for
from support.resources import resource, server, wait_reachable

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
