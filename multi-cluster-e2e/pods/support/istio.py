"""Clusters with Istio's semantics, stand-in servers, and requests to them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from support.callers import Caller
from support.components import helm, wait_rolled_out
from support.lab import HERE, PLAIN, Json, apply, kubectl, node_address, replace_pods, run, wait_ready
from support.resources import client, container, deployment, resource

EAST = "east"
OUTSIDER = Caller(EAST, PLAIN)
INGRESS = "istio-ingressgateway.istio-system"
EXTERNAL_HOSTS = ["api.vendor.test", "www.googleapis.com"]
RESOURCES = HERE / "istio"


def east(*arguments: str, stdin: str = "") -> str:
    return kubectl(*arguments, cluster=EAST, stdin=stdin)


def stand_in(*ports: int, **fields: Any) -> Json:
    probe = {"tcpSocket": {"port": ports[0]}, "periodSeconds": 1}
    return container(command=["python3", "-m", "workload.stand_in", *map(str, ports)], readinessProbe=probe, **fields)


def start_server(name: str, namespace: str, replicas: int = 1, **service: Any) -> None:
    ports = [{"name": f"http-{port}", "port": port} for port in (9080, 9081)]
    pods = deployment(name, namespace, stand_in(9080, 9081), replicas=replicas)
    apply(pods, resource("Service", name, namespace, selector={"app": name}, ports=ports, **service), cluster=EAST)
    wait_ready(namespace, name, EAST)


def start_client(caller: Caller, labels: dict[str, str]) -> None:
    namespace, *others = client(caller)
    namespace["metadata"]["labels"] = labels
    apply(namespace, *others, cluster=caller.cluster)
    wait_ready(caller.namespace, "client", caller.cluster)


def get(caller: Caller, url: str, *options: str) -> Any:
    """The response of a stand-in, or else the status. It is 0 without a response."""
    output = caller.exec("sh", "-c", 'curl -sk -m 20 -w "\\n%{http_code}" "$@" || true', "-", url, *options)
    body, _, code = output.rpartition("\n")
    return json.loads(body) if code == "200" else int(code)


def status(caller: Caller, url: str, *options: str) -> int:
    response = get(caller, url, *options)
    return response if isinstance(response, int) else 200


@contextmanager
def applied_file(name: str) -> Iterator[None]:
    try:
        east("apply", "-f", str(RESOURCES / name))
        yield
    finally:
        east("delete", "--ignore-not-found", "-f", str(RESOURCES / name))


def start_external_server() -> None:
    """It has the address of the node, which belongs to no pod and no Service."""
    names = ",".join(f"DNS:{host}" for host in EXTERNAL_HOSTS)
    request = f"req -x509 -newkey rsa:2048 -nodes -subj /CN=external -addext subjectAltName={names}"
    OUTSIDER.exec("openssl", *request.split(), "-keyout", "/tmp/tls.key", "-out", "/tmp/tls.crt")
    files = {name: OUTSIDER.exec("cat", f"/tmp/{name}") for name in ("tls.crt", "tls.key")}
    server = stand_in(80, 443, securityContext={"runAsUser": 0})
    server["volumeMounts"].append({"name": "tls", "mountPath": "/tls"})
    pods = deployment("external", PLAIN, server)
    pods["spec"]["template"]["spec"]["hostNetwork"] = True
    pods["spec"]["template"]["spec"]["volumes"].append({"name": "tls", "secret": {"secretName": "external"}})
    authority = resource("Secret", "vendor", "istio-system") | {"stringData": {"ca.crt": files["tls.crt"]}}
    apply(resource("Secret", "external", PLAIN) | {"stringData": files}, authority, pods, cluster=EAST)
    wait_ready(PLAIN, "external", EAST)


def set_corefile(text: str) -> None:
    east("-n", "kube-system", "patch", "configmap", "coredns", "-p", json.dumps({"data": {"Corefile": text}}))
    replace_pods("kube-system", "coredns", EAST)


@contextmanager
def configured_as_istio(*clusters: str) -> Iterator[None]:
    """Configures the clusters from an IstioOperator, and gives east a server for the external hosts."""
    for cluster in clusters:
        apply(resource("Namespace", "istio-system"), cluster=cluster)
    contexts = [f"--context=kind-{cluster}" for cluster in clusters]
    values = (
        "semantics=istio,sidecars.istio=true,sidecars.clusterLocalFailover=true,sidecars.trustDomainAliases={east.lab,west.lab}"
    )
    corefile = east("-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")
    run("isthmus", "upgrade", *contexts, "-f", RESOURCES / "operator.yaml", "--set", values)
    try:
        start_external_server()
        hosts = " ".join(EXTERNAL_HOSTS)
        set_corefile(f"{hosts} {{\n  hosts {{\n    {node_address(EAST)} {hosts}\n  }}\n}}\n{corefile}")
        yield
    finally:
        east("-n", PLAIN, "delete", "deployment/external", "--ignore-not-found")
        for cluster in clusters:
            helm("rollback", "isthmus", cluster=cluster)
        set_corefile(corefile)
        for cluster in clusters:
            wait_rolled_out(cluster)
