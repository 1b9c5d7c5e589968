"""The east-west gateways of west are behind a load balancer that needs two minutes to register a pod."""

from support import kind, resources
from support.callers import REMOTE_PLAIN
from support.cli import EAST, WEST, isthmus
from support.components import wait_rolled_out
from support.fake_load_balancer import load_balancer
from support.lab import DEPLOY, PLAIN, host
from support.load import load, set_up

REGISTRATION_SECONDS = 120
# Shorter than the registration, and than the rollout.
TIMEOUT = "--timeout=110s"
VALUES = f"--values={DEPLOY}/kind/values.yaml"


def test_join_and_rollout_wait_for_the_load_balancer(lab: kind.Lab) -> None:
    lab.create("--clusters", "east,west", "--empty")
    isthmus("install", EAST, VALUES, "--clusterset=lab")

    with load_balancer(REGISTRATION_SECONDS) as address:
        behind_it = f"--set=gateway.service.type=LoadBalancer,gateway.minReadySeconds={REGISTRATION_SECONDS + 10}"
        isthmus("join", WEST, VALUES, TIMEOUT, behind_it, "--load-balancer=public")
        assert address in isthmus("clusters")

        resources.prepare_nodes()
        set_up()
        with load(creates_pods=False) as results:
            isthmus("upgrade", WEST, TIMEOUT, "--set=podAnnotations.rollout=second")
            wait_rolled_out()
            # The open sessions have ended with the old gateways.
            assert REMOTE_PLAIN.call("status", host("west", PLAIN, "clusterset")) == 200
    assert not results.failed("request")
