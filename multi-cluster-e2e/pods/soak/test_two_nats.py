"""The lab of `make kind` with east and west behind NAT. They reach each other through the relay south."""

from functools import partial

from support import kind, sample
from support.components import GATEWAY, gateway_metrics, wait_rolled_out
from support.lab import SYSTEM, restart, wait_for
from support.observability import counts


def test_clusters_behind_nat_reach_each_other_through_replaced_gateways_of_a_relay(lab: kind.Lab) -> None:
    # With links, the lab also has the image of the sample.
    lab.create("--nat", "east", "--nat", "west", "--relay", "south", "--wan", "west-south=40ms")
    sample.set_up()
    sample.check_udp(20)
    restart(SYSTEM, GATEWAY, "south")
    wait_rolled_out("south")
    wait_for(partial(sample.answers, sample.ECHO), {"west"})
    wait_for(lambda: counts(gateway_metrics("south"), "isthmus_gateway_forwarded_bytes_total", peer="west").total() > 0, True)
