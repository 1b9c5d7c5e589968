"""A chart value enables the features that it needs."""

from functools import partial

import pytest

from support.callers import REMOTE_AMBIENT, Caller
from support.components import helm, wait_rolled_out
from support.lab import WAYPOINT, applied, apply, host, run, wait_for, wait_ready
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
