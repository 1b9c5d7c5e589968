"""Traefik sends requests to the addresses in the EndpointSlices of a Service, not to its cluster IP."""

from collections.abc import Iterator

import pytest

from labels import shop
from labels.shop import SHOP
from support.callers import REMOTE_PLAIN
from support.lab import DEPLOY, applied, docker, node_address, run, wait_for
from support.resources import resource
from workload import HTTP

NODE = "east-control-plane"


@pytest.fixture
def traefik(labeled_shop: None) -> Iterator[str]:
    """Its address. It runs in the network of the node."""
    docker("cp", run(DEPLOY / "setup/traefik.sh").stdout.strip(), f"{NODE}:/usr/local/bin/traefik")
    options = (f"--entrypoints.web.address=:{HTTP}", "--providers.kubernetesingress", "--global.checknewversion=false")
    docker("exec", "--detach", "--env=KUBECONFIG=/etc/kubernetes/admin.conf", NODE, "traefik", *options)
    yield node_address("east")
    docker("exec", NODE, "pkill", "-x", "traefik")


def test_ingress_follows_its_backend_to_west_and_back(traefik: str) -> None:
    backend = {"service": {"name": "front", "port": {"name": "http"}}}
    rule = {"http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}

    with applied(resource("Ingress", "front", SHOP, rules=[rule]), cluster="east"):
        wait_for(lambda: REMOTE_PLAIN.call("route", traefik), "east")

        with REMOTE_PLAIN.during("routes", traefik, "") as requests:
            with shop.without_pods("front"):
                wait_for(lambda: REMOTE_PLAIN.call("route", traefik), "west")
            wait_for(lambda: REMOTE_PLAIN.call("route", traefik), "east")

    assert {route for _, route in requests.result()} == {"east", "west"}
