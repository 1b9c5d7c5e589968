"""Configures the lab from an IstioOperator, and starts a server for the external hosts."""

import json

import pytest

from istio.support import EAST, EXTERNAL_HOSTS, OUTSIDER, RESOURCES, east, stand_in, start_client
from lab import PLAIN, STATE, apply, pod_field, replace_pods, run, wait_ready
from resources import deployment, resource


@pytest.fixture(scope="session", autouse=True)
def shared_pods() -> None:
    clusters = json.loads(run(STATE / "isthmus", "clusters", "-o", "json").stdout)["clusters"]
    domains = ",".join(cluster["trust_domain"] for cluster in clusters)
    values = f"sidecars.istio=true,sidecars.clusterLocalFailover=true,sidecars.trustDomainAliases={{{domains}}}"
    run(STATE / "isthmus", "upgrade", "-f", RESOURCES / "operator.yaml", "--set", values)
    start_client(OUTSIDER, {})
    if not pod_field(PLAIN, "external", "status.podIP", EAST):
        start_external_server()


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

    hosts, address = " ".join(EXTERNAL_HOSTS), pod_field(PLAIN, "external", "status.podIP", EAST)
    corefile = east("-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")
    patch = {"data": {"Corefile": f"{hosts} {{\n  hosts {{\n    {address} {hosts}\n  }}\n}}\n{corefile}"}}
    east("-n", "kube-system", "patch", "configmap", "coredns", "-p", json.dumps(patch))
    replace_pods("kube-system", "coredns", EAST)
