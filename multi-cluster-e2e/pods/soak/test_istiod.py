"""docs/tasks/from-istio.md, beside Istio's own control plane.

--istiod is a directory with the binary `pilot-discovery` and the directory `manifests/charts` of Istio's repository, as `charts`. Istio's
sidecars are fakes that only sleep, so no request passes a proxy of Istio.
"""

import json
import time
from pathlib import Path

import pytest

from support import kind, neighbors, resources
from support.callers import Caller
from support.cli import WEST, isthmus
from support.lab import DEPLOY, ROOT, apply, host, kubectl, run, wait_for, wait_ready
from support.resources import resource

SHOP = Caller("west", "shop")
FAKE_PROXY = '#!/bin/sh\n[ "$1" = istio-iptables ] || exec sleep infinity\n'


def helm(*arguments: str | Path) -> None:
    run("helm", "--kube-context=kind-west", "--namespace=istio-system", *arguments)


@pytest.fixture(scope="module")
def istio(request: pytest.FixtureRequest, lab: kind.Lab, tmp_path_factory: pytest.TempPathFactory) -> None:
    source = neighbors.path_in(request, "--istiod")
    lab.create("--clusters", "west", "--empty")
    resources.prepare_nodes()

    proxy = tmp_path_factory.mktemp("istio") / "proxy"
    proxy.write_text(FAKE_PROXY)
    proxy.chmod(0o755)
    proxy_image = f"library/{neighbors.image_with('proxy', proxy)}"
    small = "resources.requests.cpu=10m"
    values = [
        f"image=library/{neighbors.image_with('istiod', source / 'pilot-discovery', user=1337)},autoscaleEnabled=false,{small}",
        f"global.proxy.image={proxy_image},global.proxy_init.image={proxy_image},global.proxy.{small}",
        "global.proxy.startupProbe.enabled=false,global.proxy.statusPort=0,sidecarInjectorWebhook.rewriteAppHTTPProbe=false",
    ]
    helm("install", "base", source / "charts/base", "--create-namespace")
    helm("install", "istiod", source / "charts/istio-control/istio-discovery", f"--set={','.join(values)}", "--wait")


def follow(beginning: str, directory: Path) -> str:
    """Runs the line of the guide that begins in this way."""
    lines = (ROOT / "docs/tasks/from-istio.md").read_text().splitlines()
    command = next(line for line in lines if line.startswith(beginning)).replace("--context prod", WEST)
    if command.startswith("isthmus install"):
        command += f" -f {DEPLOY}/kind/values.yaml --clusterset=lab"
    return run("sh", "-c", f"cd '{directory}'; {command}").stdout


def proxies() -> set[str]:
    """The images of the sidecars in the namespace, without their registry and tag."""
    pods = json.loads(kubectl("-n", SHOP.namespace, "get", "pods", "-o=json"))["items"]
    containers = [it for pod in pods for it in pod["spec"]["containers"] + pod["spec"].get("initContainers", [])]
    return {it["image"].split("/")[-1].split(":")[0] for it in containers if it["name"].endswith("-proxy")}


def restart_shop(directory: Path, expected: str) -> None:
    follow("kubectl -n shop rollout restart", directory)
    wait_for(proxies, {expected}, 120)
    for name in ("client", "web"):
        wait_ready(SHOP.namespace, name)


def versions() -> str:
    kinds = "virtualservices,peerauthentications,gatewayclasses,configmaps"
    return kubectl(
        "-n", SHOP.namespace, "get", kinds, "-o=jsonpath={range .items[*]}{.metadata.name}={.metadata.resourceVersion} {end}"
    )


@pytest.mark.usefixtures("istio")
def test_namespace_moves_from_istio_and_back_and_istio_is_removed(tmp_path: Path) -> None:
    namespace, *client = resources.client(SHOP)
    namespace["metadata"]["labels"] = {"istio-injection": "enabled"}
    route = {"route": [{"destination": {"host": "web"}}], "headers": {"request": {"set": {"x-route": "applied"}}}}
    rules = [
        resource("VirtualService", "web", SHOP.namespace, hosts=["web"], http=[route]),
        resource("PeerAuthentication", "default", SHOP.namespace, mtls={"mode": "PERMISSIVE"}),
    ]
    apply(namespace, *client, *resources.server("web", SHOP.namespace)[:2], *rules)
    wait_for(proxies, {"neighbor-proxy"})

    def is_routed() -> bool:
        return "x-route" in str(SHOP.call("seen", host("web", SHOP.namespace), {}))

    assert "same" in follow("isthmus migrate", tmp_path)
    follow("isthmus install", tmp_path)
    restart_shop(tmp_path, "neighbor-proxy")

    move = "kubectl label namespace shop --overwrite istio-injection="
    for label, proxy in (("disabled", "isthmus-envoy"), ("enabled", "neighbor-proxy"), ("disabled", "isthmus-envoy")):
        follow(move + label, tmp_path)
        restart_shop(tmp_path, proxy)
        wait_for(is_routed, label == "disabled")

    # Both webhooks admit a change, and neither controller reverts what the other one writes.
    route["timeout"] = "9s"
    apply(*rules)
    isthmus("check", "--wait=60s")
    before = versions()
    time.sleep(20)
    assert versions() == before

    helm("uninstall", "istiod", "base")
    follow("isthmus upgrade --context prod --set sidecars.istio", tmp_path)
    follow(move + "enabled", tmp_path)
    restart_shop(tmp_path, "isthmus-envoy")
    wait_for(is_routed, True)
    isthmus("check", "--wait=60s")
