"""The resources of the tests, and the pods that all of them share."""

import json
from functools import partial
from pathlib import Path
from typing import Any

from support import machine
from support.callers import CALLERS, LOCAL_PLAIN, PLAIN_AND_SIDECAR, POD_CALLERS, Caller
from support.lab import (
    AMBIENT,
    HERE,
    MACHINE,
    MESHED,
    NAMESPACES,
    PLAIN,
    POOL,
    WAYPOINT,
    WITH_NODE_PROXY,
    WITHOUT_NODE_PROXY,
    Json,
    apply,
    clusters,
    host,
    kubectl,
    nodes,
    run,
    wait_for,
    wait_ready,
)
from workload import CERTIFICATE, CLOSED, GREETING, HTTP, HTTPS, KEY, PORTS

VERSIONS = {
    "apps/v1": ["Deployment", "StatefulSet"],
    "discovery.k8s.io/v1": ["EndpointSlice"],
    "networking.k8s.io/v1": ["Ingress", "NetworkPolicy"],
    "multicluster.x-k8s.io/v1beta1": ["ServiceExport"],
    "security.istio.io/v1": ["AuthorizationPolicy", "PeerAuthentication", "RequestAuthentication"],
    "networking.istio.io/v1": ["DestinationRule", "ServiceEntry", "Sidecar", "VirtualService", "WorkloadGroup"],
    "isthmus.dev/v1alpha1": ["FailoverPolicy", "RateLimitPolicy", "TrafficOverride"],
    "cert-manager.io/v1": ["Issuer"],
    "metallb.io/v1beta1": ["IPAddressPool", "L2Advertisement"],
    "telemetry.istio.io/v1": ["Telemetry"],
    "gateway.networking.k8s.io/v1": ["Gateway", "HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "ReferenceGrant"],
}
# The label of the servers and ingress gateways, by which policies select them.
TARGET = {"role": "target"}
LABELS = {
    MESHED: {"isthmus.dev/inject": "enabled"},
    AMBIENT: {"isthmus.dev/dataplane-mode": "ambient"},
    WAYPOINT: {"isthmus.dev/dataplane-mode": "ambient", "isthmus.dev/use-waypoint": "waypoint"},
}
# Clients and servers run on different nodes, if their cluster has two.
ON_CONTROL_PLANE, SERVERS_LABEL = {"node-role.kubernetes.io/control-plane": ""}, "e2e-servers"
INGRESS = "edge-isthmus"
# The ingress gateways terminate TLS here, and forward to GREETING.
TERMINATED_TLS = 7443
# Without it, a pod gets no CPU time for seconds while a rollout keeps all cores busy.
CPU_SHARE = {"requests": {"cpu": "50m"}}
# With the lab's default of 10m, the processes of a test starve a sidecar until its connect timeout of 5 s expires.
PROXY_CPU_SHARE = {"isthmus.dev/proxy-cpu": CPU_SHARE["requests"]["cpu"]}


def resource(kind: str, name: str, namespace: str = MESHED, **spec: Any) -> Json:
    version = next((version for version, kinds in VERSIONS.items() if kind in kinds), "v1")
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace}} | (
        {"spec": spec} if spec else {}
    )


def policy(kind: str = "AuthorizationPolicy", **spec: Any) -> Json:
    return resource(kind, "test", selector={"matchLabels": {"app": "server"}}, **spec)


def container(name: str = "app", **fields: Any) -> Json:
    return {
        "name": name,
        "image": "isthmus-workload:kind",
        "command": ["python3", "-m", "workload.servers"],
        "workingDir": "/opt",
        "volumeMounts": [{"name": "workload", "mountPath": "/opt/workload"}],
        **fields,
    }


def deployment(name: str, namespace: str, *containers: Json, replicas: int = 1, grace_seconds: int = 1) -> Json:
    labels = {"app": name, **(TARGET if name == "server" else {})}
    if namespace == AMBIENT:
        # Without a request, a busy node starves the pod.
        containers = ({"resources": CPU_SHARE, **containers[0]}, *containers[1:])
    volume = {"name": "workload", "configMap": {"name": "workload"}}
    pod: Json = {"containers": containers, "volumes": [volume], "terminationGracePeriodSeconds": grace_seconds}
    pod["nodeSelector"] = ON_CONTROL_PLANE if name == "client" else {SERVERS_LABEL: "true"}
    template: Json = {"metadata": {"labels": labels}, "spec": pod}
    if namespace == MESHED and name in ("client", "server"):
        template["metadata"]["annotations"] = PROXY_CPU_SHARE | {"isthmus.dev/refuse-when-closed": str(CLOSED)}
    return resource("Deployment", name, namespace, replicas=replicas, selector={"matchLabels": labels}, template=template)


def server(name: str, namespace: str = MESHED, replicas: int = 1, grace_seconds: int = 1, **fields: Any) -> list[Json]:
    probe = {"httpGet": {"port": HTTP}, "periodSeconds": 2, "timeoutSeconds": 10, "failureThreshold": 100}
    pods = deployment(name, namespace, container(readinessProbe=probe, **fields), replicas=replicas, grace_seconds=grace_seconds)
    ports = [{"name": name, "port": port} for port, name in PORTS.items()]
    service = resource("Service", name, namespace, selector=pods["spec"]["selector"]["matchLabels"], ports=ports)
    return [pods, service, resource("ServiceExport", name, namespace)]


def gateway(name: str, namespace: str, class_name: str, listeners: list[Json], **infrastructure: Any) -> list[Json]:
    """Its Envoy gets CPU_SHARE. The default request is too small on a node with a control plane."""
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "istio-proxy", "resources": CPU_SHARE}]}}}}
    infrastructure["parametersRef"] = {"group": "", "kind": "ConfigMap", "name": name}
    return [
        resource("ConfigMap", name, namespace) | {"data": {"deployment": json.dumps(patch)}},
        resource("Gateway", name, namespace, gatewayClassName=class_name, listeners=listeners, infrastructure=infrastructure),
    ]


def ingress(namespace: str, **backend_kind: str) -> list[Json]:
    """A Gateway with the ports of the server. Without a group and a kind, the backend is its Service."""
    listeners, routes = [], []
    for port, name in {**PORTS, TERMINATED_TLS: "tls-terminated"}.items():
        kind = next((kind for kind in ("GRPC", "HTTP", "TLS") if kind.lower() in name), "TCP")
        listener: Json = {"name": name, "port": port, "protocol": "HTTP" if kind == "GRPC" else kind}
        backend = {"name": "server", "port": GREETING if port == TERMINATED_TLS else port, **backend_kind}
        route = resource(
            f"{kind}Route",
            name,
            namespace,
            parentRefs=[{"name": "edge", "sectionName": name}],
            # Two backends make it a traffic split.
            rules=[{"backendRefs": [backend] * (2 if backend["port"] == GREETING else 1)}],
        )
        if kind == "TLS":
            listener["tls"] = (
                {"mode": "Passthrough"} if port == HTTPS else {"mode": "Terminate", "certificateRefs": [{"name": "edge"}]}
            )
            route["spec"]["hostnames"] = ["server.test", host(INGRESS, namespace)]
        listeners.append(listener)
        routes.append(route)
    files = {"tls.crt": LOCAL_PLAIN.exec("cat", CERTIFICATE), "tls.key": LOCAL_PLAIN.exec("cat", KEY)}
    secret = resource("Secret", "edge", namespace) | {"type": "kubernetes.io/tls", "stringData": files}
    return [secret, *gateway("edge", namespace, "isthmus", listeners, labels=TARGET), *routes]


def wait_reachable(service: str, namespace: str = MESHED, callers: list[Caller] = PLAIN_AND_SIDECAR) -> None:
    if namespace != MACHINE:
        wait_ready(namespace, service)
    name = host(service, namespace, "clusterset")
    list(POOL.map(lambda caller: wait_for(partial(caller.call, "status", name), 200), callers))


def client(caller: Caller) -> list[Json]:
    """The pod of a caller, with its namespace."""
    files = {path.name: path.read_text() for path in HERE.glob("workload/*.py")}
    labels = LABELS.get(caller.namespace, {})
    return [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": caller.namespace, "labels": labels}},
        resource("ConfigMap", "workload", caller.namespace) | {"data": files},
        deployment("client", caller.namespace, container(command=["sleep", "infinity"], resources=CPU_SHARE)),
    ]


def admitting(app: str, namespace: str, *sources: str) -> Json:
    """A NetworkPolicy that admits only the pods of these namespaces."""
    names = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": sources}
    rule = {"from": [{"namespaceSelector": {"matchExpressions": [names]}}]}
    return resource("NetworkPolicy", app, namespace, podSelector={"matchLabels": {"app": app}}, ingress=[rule])


def waypoint(namespace: str = WAYPOINT) -> list[Json]:
    """The rule makes the waypoint route the requests of ambient clients to the local name."""
    listener = {"name": "mesh", "port": 15008, "protocol": "isthmus.dev/mesh"}
    by_client = {"loadBalancer": {"consistentHash": {"useSourceIp": True}}}
    return [
        *gateway("waypoint", namespace, "isthmus-waypoint", [listener]),
        resource("DestinationRule", "server", namespace, host=host("server", namespace), trafficPolicy=by_client),
    ]


def machines() -> list[Json]:
    """The same as `server`, with a WorkloadGroup instead of the Deployment."""
    template = {"ports": {name: port for port, name in PORTS.items()}}
    probe = {"httpGet": {"port": HTTP}, "periodSeconds": 2, "timeoutSeconds": 10}
    group = resource(
        "WorkloadGroup", "server", MACHINE, metadata={"labels": {"app": "server", **TARGET}}, template=template, probe=probe
    )
    return [group, *server("server", MACHINE)[1:]]


def load_image() -> None:
    run(HERE / "image/build.sh")


def prepare_nodes() -> None:
    load_image()
    for cluster in clusters():
        kubectl("label", "node", nodes(cluster)[-1], f"{SERVERS_LABEL}=true", cluster=cluster)


def deploy(namespaces: list[str]) -> None:
    """Each namespace gets its clients and a server."""
    callers = [Caller(cluster, namespace) for cluster in ("west", "east") for namespace in namespaces]
    for caller in callers:
        *namespace_and_files, pod = client(caller)
        apply(*namespace_and_files, *([pod] if caller in POD_CALLERS else []), cluster=caller.cluster)
    for namespace in namespaces:
        apply(*(machines() if namespace == MACHINE else server("server", namespace, args=["all"])))
    for caller in set(callers) & set(POD_CALLERS):
        wait_ready(caller.namespace, "client", caller.cluster)


def deploy_with_ingress(namespaces: list[str]) -> None:
    deploy(namespaces)
    for namespace in namespaces:
        apply(*ingress(namespace))


def wait_deployed(namespaces: list[str], callers: list[Caller]) -> None:
    for namespace in namespaces:
        wait_reachable("server", namespace, callers)
        wait_ready(namespace, INGRESS)
        wait_for(partial(LOCAL_PLAIN.call, "status", host(INGRESS, namespace)), 200)


def deploy_without_node_proxy() -> None:
    deploy_with_ingress(WITHOUT_NODE_PROXY)
    wait_deployed(WITHOUT_NODE_PROXY, PLAIN_AND_SIDECAR)


def deploy_with_node_proxy(binaries: Path) -> None:
    """The machine gets its node proxy from `binaries`."""
    deploy_with_ingress(WITH_NODE_PROXY)
    apply(*waypoint())
    if not machine.has_joined():
        machine.create(binaries)
    wait_deployed(NAMESPACES, CALLERS)


def deploy_without_gateways_and_machine() -> None:
    """Removes them if an earlier test has created them."""
    namespaces = [PLAIN, MESHED, AMBIENT]
    machine.remove()
    kubectl("delete", "namespace", WAYPOINT, MACHINE, "--ignore-not-found", "--wait=false")
    kinds = ",".join(f"{kind}.gateway.networking.k8s.io" for kind in VERSIONS["gateway.networking.k8s.io/v1"])
    for namespace in namespaces:
        kubectl("-n", namespace, "delete", kinds, "--all", "--wait=false")

    deploy(namespaces)
    for namespace in namespaces:
        wait_reachable("server", namespace, POD_CALLERS)


def tear_down(*more_namespaces: str) -> None:
    machine.remove()
    delete = ("delete", "namespace", *NAMESPACES, *more_namespaces, "--ignore-not-found")
    list(POOL.map(lambda cluster: kubectl(*delete, cluster=cluster), clusters()))
