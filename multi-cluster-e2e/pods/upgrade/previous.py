"""A lab of the previous release, with sidecars, ambient pods, a waypoint and a machine."""

from support import kind, machine, resources
from support.lab import AMBIENT, MESHED, WAYPOINT, WITH_NODE_PROXY, apply, wait_ready
from support.load import set_up

OLD_IMAGE, NEW_IMAGE = "isthmus:kind", "isthmus:next"
# For the rollouts of all components in both clusters, one after another.
UPGRADE_SECONDS = 1200


def install(lab: kind.Lab, values: str = "") -> kind.Lab:
    """Returns the previous release. The CLI of the lab is that of `lab`."""
    previous = kind.Lab(kind.build_release(kind.PREVIOUS_RELEASE) / "target/optimized")
    previous.create(*kind.OPTIONS, "--values", kind.VALUES, "--set", f"globalDns.enabled=false,{values}".rstrip(","))
    resources.prepare_nodes()
    set_up()

    # Only the pods of EACH_PROXY. With all shared pods, a rollout overloads two cores.
    resources.deploy([MESHED, *WITH_NODE_PROXY])
    apply(*resources.ingress(MESHED), *resources.waypoint())
    machine.create(previous.binaries)
    lab.offer_as_upgrade()

    for namespace in (MESHED, AMBIENT, WAYPOINT):
        wait_ready(namespace, "server")
    wait_ready(MESHED, resources.INGRESS)
    wait_ready(WAYPOINT, "waypoint-isthmus")
    return previous
