"""A chart value enables the features that it needs."""

from functools import partial

import pytest

from support.callers import LOCAL_PLAIN, REMOTE_AMBIENT, Caller
from support.components import helm, wait_rolled_out
from support.lab import MESHED, WAYPOINT, address, applied, apply, host, run, wait_for, wait_ready
from support.resources import client, resource, server, waypoint

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("few_pods")]
OTHER_FEATURES = ("sidecars.enabled", "ingress.enabled", "ingress.istioClass", "ambient.enabled", "ambient.machines")


def test_waypoints_work_without_any_other_value() -> None:
    values = ",".join(["ambient.waypoints=true", *(f"{name}=false" for name in OTHER_FEATURES)])
    rule = {"to": [{"operation": {"paths": ["/admin"]}}]}
    deny = resource("AuthorizationPolicy", "deny", WAYPOINT, action="DENY", rules=[rule])
    status = partial(REMOTE_AMBIENT.call, "status", host("server", WAYPOINT))
    *namespace_and_files, _ = client(Caller("east", WAYPOINT))
    apply(*namespace_and_files, cluster="east")
    run("isthmus", "upgrade", "--context=kind-east", "--set", values)
    try:
        with applied(*waypoint(), *server("server", WAYPOINT), deny, cluster="east"):
            wait_ready(WAYPOINT, "server", "east")
            wait_for(lambda: [status("/"), status("/admin")], [200, 403])
    finally:
        helm("rollback", "isthmus", cluster="east")
        wait_rolled_out("east")


def test_policies_apply_to_udp_with_only_the_capture_daemon_set() -> None:
    """West has `sidecars.capture=node`."""
    values = ",".join(f"{name}=false" for name in OTHER_FEATURES if name != "sidecars.enabled")
    deny_all = resource("AuthorizationPolicy", "deny", MESHED, selector={"matchLabels": {"app": "server"}})
    pod = address(MESHED, "server")

    def is_answered() -> bool:
        return bool(LOCAL_PLAIN.call("udp_destination", pod) == "server")

    run("isthmus", "upgrade", "--context=kind-west", "--set", values)
    try:
        wait_for(is_answered, True)
        with applied(deny_all):
            wait_for(is_answered, False)
        wait_for(is_answered, True)
    finally:
        helm("rollback", "isthmus", cluster="west")
        wait_rolled_out("west")
