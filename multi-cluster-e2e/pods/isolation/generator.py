"""Generates the resources of a careless team. Their fields name what belongs to the neighbor, and many have a typing error.

All names and addresses stay inside the lab: proxies resolve and connect to them, and the agent requests the URLs."""

import copy
import random
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, TypeVar

from isolation.team import (
    AGENT_PAGES,
    EDGE,
    ENVOY_ADMIN,
    REGEX_THAT_RE2_REJECTS,
    SERVER,
    SHARED_LISTENER,
    TEAM,
    TEAM_DOMAIN,
    UNUSED_ADDRESSES,
)
from support.lab import MESHED, SYSTEM, WAYPOINT, Json, host
from support.resources import TARGET
from workload import GRPC, HTTP, HTTPS, TCP

T = TypeVar("T")
LABEL = "generated"
GATEWAY_API, NETWORKING, SECURITY = "gateway.networking.k8s.io", "networking.istio.io", "security.istio.io"
# Each kind numbers its resources alike, so references between them resolve. The neighbor has the first two names too.
NAMES = ["server", "edge", *(f"r{index}" for index in range(100))]
NEIGHBOR_HOSTS = [SERVER, f"server.{MESHED}", host("server", domain="clusterset"), host("server", WAYPOINT), host("shop"), EDGE]
HOSTS = [*NEIGHBOR_HOSTS, host("isthmus-agent", SYSTEM), host("team", TEAM), "a.test", "b.test", "shop.test"]
WILDCARDS = ["*.test", f"*.{MESHED}.svc.cluster.local"]
GATEWAY_HOSTS = [f"a.{TEAM_DOMAIN}", f"b.{TEAM_DOMAIN}", f"*.{TEAM_DOMAIN}", "shop.test", "*.test", EDGE]
SECRETS = ["edge", "edge ", "isthmus-agent", f"{MESHED}/edge", f"../../{MESHED}/secrets/edge", "missing"]
REGEXES = ["/.*", "/[a-z]+", "/(a|b)/[0-9]{3}", "/[^/]{1,1000}", r"/\pL{20}", "(?i)/a", REGEX_THAT_RE2_REJECTS, "/(unclosed"]
PROTOCOLS = {HTTP: "HTTP", GRPC: "GRPC", HTTPS: "TLS", TCP: "TCP"}
TYPO_SHARE = 0.3
BAD_TEXTS, BAD_NUMBERS = ["", " ", "two words", "../..", "%", "{", "ü", "x" * 300], [0, -1, 65536, 2**31 - 1]


class Addresses(NamedTuple):
    team_pod: str
    neighbor_pod: str
    neighbor_service: str
    neighbor_gateway: str


class Generator:
    """Each method for a kind returns a `spec`. The same seed gives the same resources, except for the addresses of the lab."""

    def __init__(self, seed: int, addresses: Addresses) -> None:
        self.random, self.addresses = random.Random(seed), addresses

    def one(self, *values: T) -> T:
        return self.random.choice(values)

    def some(self, *values: T) -> list[T]:
        return self.random.sample(values, self.random.randint(1, min(3, len(values))))

    def maybe(self, **fields: Any) -> Json:
        return {name: value for name, value in fields.items() if self.random.random() < 0.5}

    def endpoint(self) -> str:
        return self.one(self.addresses.team_pod, *self.addresses, "127.0.0.1", UNUSED_ADDRESSES[0])

    def labels(self) -> dict[str, str]:
        return self.one({"app": "server"}, {"app": "shop"}, {"app": "client"}, TARGET)

    def export_to(self) -> Json:
        return self.maybe(exportTo=self.one(["*"], ["."], [MESHED], [MESHED, WAYPOINT, SYSTEM]))

    def selection(self) -> Json:
        gateway = {"group": GATEWAY_API, "kind": "Gateway", "name": "edge"}
        foreign = gateway | {"namespace": MESHED}
        selector: Json = {"selector": {"matchLabels": self.labels()}}
        return self.one({}, selector, selector, {"targetRefs": [self.one(gateway, gateway, foreign)]})

    def workload_entry(self) -> Json:
        return {"address": self.endpoint(), "labels": self.labels(), **self.maybe(ports={"http": self.one(HTTP, ENVOY_ADMIN)})}

    def workload_group(self) -> Json:
        return {"metadata": {"labels": self.labels()}, "template": {"ports": {"http": HTTP}, "serviceAccount": "default"}}

    def service_entry(self) -> Json:
        ports = [
            {"number": port, "name": PROTOCOLS[port].lower(), "protocol": PROTOCOLS[port], "targetPort": HTTP}
            for port in self.some(*PROTOCOLS)
        ]
        endpoints: Json = self.one(
            {"resolution": "STATIC", "endpoints": [self.workload_entry()]},
            {"resolution": "STATIC", "workloadSelector": {"labels": self.labels()}},
            {"resolution": "DNS", "endpoints": [{"address": self.one("localhost", SERVER, host("team", TEAM))}]},
            {"resolution": "NONE", "hosts": self.some(*HOSTS, *WILDCARDS)},
        )
        addresses = self.some(*self.addresses, *UNUSED_ADDRESSES, f"{self.addresses.neighbor_service}/32")
        return {"hosts": self.some(*HOSTS), "ports": ports, **endpoints, **self.maybe(addresses=addresses), **self.export_to()}

    def destination(self) -> list[Json]:
        return [{"destination": {"host": self.one("team", "team", *HOSTS), "port": {"number": HTTP}, **self.maybe(subset="a")}}]

    def virtual_service(self) -> Json:
        action: Json = self.one(
            {"route": self.destination()},
            {"route": self.destination(), "fault": {"abort": {"httpStatus": 500, "percentage": {"value": 100}}}},
            {"directResponse": {"status": 500}},
            {"redirect": {"authority": "a.test"}},
        )
        rule = action | self.maybe(match=[{"uri": {"regex": self.one(*REGEXES)}}])
        more = self.maybe(gateways=self.some("mesh", "server", f"{MESHED}/edge"), tcp=[{"route": self.destination()}])
        return {"hosts": self.some("team", *HOSTS), "http": [rule], **more, **self.export_to()}

    def traffic_policy(self) -> Json:
        return self.one(
            {"tls": {"mode": "DISABLE"}},
            {"tls": {"mode": "MUTUAL", "credentialName": self.one(*SECRETS)}},
            {"tls": {"mode": "SIMPLE", "caCertificates": "/missing.pem"}},
            {"connectionPool": {"tcp": {"maxConnections": 1, "connectTimeout": "0.001s"}}},
            {"loadBalancer": {"consistentHash": {"httpHeaderName": "x-team"}}},
        )

    def destination_rule(self) -> Json:
        subsets = [{"name": "a", "labels": self.labels(), "trafficPolicy": self.traffic_policy()}]
        more = self.maybe(subsets=subsets, workloadSelector={"matchLabels": self.labels()})
        return {"host": self.one("team", *HOSTS, *WILDCARDS), "trafficPolicy": self.traffic_policy(), **more, **self.export_to()}

    def sidecar(self) -> Json:
        egress = [{"hosts": self.some("./*", f"{MESHED}/*", f"*/{SERVER}", "~/*")}]
        ingress = [{"port": {"number": HTTP, "name": "http", "protocol": "HTTP"}, "defaultEndpoint": f"127.0.0.1:{TCP}"}]
        more = self.maybe(egress=egress, ingress=ingress, workloadSelector={"labels": self.labels()})
        return {"outboundTrafficPolicy": {"mode": "REGISTRY_ONLY"}, **more}

    def istio_gateway(self) -> Json:
        secure = [
            {
                "port": {"number": HTTPS, "name": f"https-{index}", "protocol": "HTTPS"},
                "hosts": [f"s{index}.test"],
                "tls": {"mode": "SIMPLE", "credentialName": secret},
            }
            for index, secret in enumerate(["edge", "isthmus-agent", "missing"])
        ]
        plaintext = {"port": {"number": HTTP, "name": "http", "protocol": "HTTP"}, "hosts": ["*"]}
        return {"selector": TARGET, "servers": [plaintext, *secure]}

    def envoy_filter(self) -> Json:
        lua = {
            "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
            "inline_code": self.one('function envoy_on_request(h) h:respond({[":status"] = "500"}, "") end', "not Lua"),
        }
        patch = {"operation": "INSERT_FIRST", "value": {"name": "team", "typed_config": lua}}
        match = {"context": self.one("GATEWAY", "SIDECAR_INBOUND", "SIDECAR_OUTBOUND")}
        patches = [{"applyTo": "HTTP_FILTER", "match": match, "patch": patch}]
        return {"configPatches": patches, **self.maybe(workloadSelector={"labels": self.labels()})}

    def listeners(self, secrets: list[str]) -> list[Json]:
        return [
            {
                "name": f"https-{index}",
                "port": HTTPS,
                "protocol": "HTTPS",
                "hostname": f"s{index}.test",
                "tls": {"certificateRefs": [{"name": secret, **self.maybe(namespace=self.one(MESHED, SYSTEM))}]},
            }
            for index, secret in enumerate(secrets)
        ]

    def gateway(self) -> Json:
        listeners = [{"name": "http", "port": HTTP, "protocol": "HTTP"}, *self.listeners(SECRETS)]
        return {"gatewayClassName": "isthmus", "listeners": listeners, "addresses": [{"value": self.addresses.neighbor_gateway}]}

    def listener_set(self) -> Json:
        return {"parentRef": {"name": "edge", "namespace": MESHED}, "listeners": self.listeners(self.some(*SECRETS))}

    def parents(self, *listeners: str) -> list[Json]:
        gateway: Json = {"name": "edge", "namespace": MESHED}
        service = {"group": "", "kind": "Service", "name": "server", "namespace": self.one(MESHED, WAYPOINT), "port": HTTP}
        return [self.one(gateway, service, {"name": "server"}, *(gateway | {"sectionName": name} for name in listeners))]

    def backends(self) -> list[Json]:
        own: Json = {"name": self.one("team", "team", *NAMES[:4])}
        external = {"group": NETWORKING, "kind": "Hostname", "name": self.one(*HOSTS)}
        return [self.one(own, own, external, {"name": "server", "namespace": MESHED}) | {"port": HTTP}]

    def http_route(self) -> Json:
        path = self.one({"type": "PathPrefix", "value": "/"}, {"type": "RegularExpression", "value": self.one(*REGEXES)})
        header = {"name": self.one("x-team", "x-team", "host"), "value": self.one("a", "100%", "%REQ(")}
        change = {"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [header]}}
        mirror = {"type": "RequestMirror", "requestMirror": {"backendRef": self.backends()[0]}}
        rule = {"matches": [{"path": path}], "backendRefs": self.backends(), **self.maybe(filters=self.some(change, mirror))}
        parents = self.parents(SHARED_LISTENER, SHARED_LISTENER, "http")
        return {"parentRefs": parents, "rules": [rule], **self.maybe(hostnames=self.some(*GATEWAY_HOSTS))}

    def grpc_route(self) -> Json:
        matches = [{"method": {"type": "RegularExpression", "service": self.one(*REGEXES).removeprefix("/")}}]
        rule = {"backendRefs": self.backends(), **self.maybe(matches=matches)}
        parents = self.parents(SHARED_LISTENER, "grpc")
        return {"parentRefs": parents, "rules": [rule], **self.maybe(hostnames=self.some(*GATEWAY_HOSTS))}

    def tcp_route(self) -> Json:
        return {"parentRefs": self.parents("tcp", "greeting"), "rules": [{"backendRefs": self.backends()}]}

    def tls_route(self) -> Json:
        return {"parentRefs": self.parents("tls"), "hostnames": ["server.test"], "rules": [{"backendRefs": self.backends()}]}

    def backend_tls_policy(self) -> Json:
        # The ConfigMap has no certificate.
        own: Json = {"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": self.one(*NAMES[:2], "edge ", "workload")}]}
        validation = self.one(own, own, {"wellKnownCACertificates": "System"}) | {"hostname": self.one(SERVER, "a.test")}
        return {"targetRefs": [{"group": "", "kind": "Service", "name": self.one("team", *NAMES[:4])}], "validation": validation}

    def reference_grant(self) -> Json:
        source = {"group": GATEWAY_API, "kind": self.one("Gateway", "HTTPRoute"), "namespace": self.one(TEAM, MESHED)}
        return {"from": [source], "to": [{"group": "", "kind": self.one("Secret", "Service")}]}

    def authorization_policy(self) -> Json:
        source = self.one({"namespaces": [MESHED]}, {"principals": ["*"]}, {"ipBlocks": [self.addresses.neighbor_pod]})
        rule = self.maybe(**{"from": [{"source": source}], "to": [{"operation": {"paths": self.some("/admin", "/*", "/a/**")}}]})
        action: Json = self.one({"action": "ALLOW"}, {"action": "DENY"}, {"action": "CUSTOM", "provider": {"name": "missing"}})
        return {"rules": [rule], **action, **self.selection()}

    def peer_authentication(self) -> Json:
        ports = {"selector": {"matchLabels": self.labels()}, "portLevelMtls": {str(HTTP): {"mode": "DISABLE"}}}
        return {"mtls": {"mode": self.one("STRICT", "DISABLE", "PERMISSIVE")}, **self.one(ports, {})}

    def request_authentication(self) -> Json:
        urls = [f"http://{SERVER}:{HTTP}/pause/20", f"http://{SERVER}:1/", f"http://127.0.0.1:{AGENT_PAGES}/status"]
        keys = self.one({"jwksUri": self.one(*urls)}, {"jwks": self.one('{"keys":[{"kty":"RSA"}]}', '{"keys":[]}')})
        return {"jwtRules": [{"issuer": self.one("a", "b"), **keys}], **self.selection()}

    def rate_limit_policy(self) -> Json:
        limit = {"requests": 1, "seconds": 60, "scope": self.one("Pod", "Cluster", "ClusterSet"), **self.maybe(perClient=True)}
        return {"limits": [limit] * self.one(1, 50), **self.selection()}

    def failover_policy(self) -> Json:
        return {"services": self.some("server", "shop", "team"), "clusters": self.some("east", "north")}

    def telemetry(self) -> Json:
        expression = self.one("response.code >= 500", "response.code >=", "missing(1)")
        logs = [{"providers": [{"name": self.one("envoy", "missing")}], "filter": {"expression": expression}}]
        metrics = [{"overrides": [{"tagOverrides": {"team": {"value": expression}}}]}]
        return {"accessLogging": logs, **self.maybe(metrics=metrics), **self.selection()}

    def service(self) -> Json:
        """Without a selector, so that the EndpointSlices apply."""
        ports = [{"name": self.one("http", "tcp", "any"), "port": HTTP}]
        return {"ports": ports, **self.one({}, {}, {"clusterIP": "None"}, {"type": "ExternalName", "externalName": SERVER})}

    def leaves(self, value: Any) -> Iterator[tuple[Any, Any]]:
        """The container and the key of each text and number."""
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            if isinstance(inner, dict | list):
                yield from self.leaves(inner)
            elif not isinstance(inner, bool):
                yield value, key

    def with_typo(self, spec: Json) -> Json:
        """One value is wrong, or one field is misspelled. Types stay, because the API server would reject others by itself."""
        spec = copy.deepcopy(spec)
        container, key = self.one(*self.leaves(spec))
        if isinstance(key, str) and self.one(True, False):
            container[f"{key}z"] = container.pop(key)
        else:
            container[key] = self.one(*BAD_TEXTS) if isinstance(container[key], str) else self.one(*BAD_NUMBERS)
        return spec

    def specs(self, api_version: str, kind: str, count: int, spec: Callable[[], Json], typos: float = TYPO_SHARE) -> list[Json]:
        def body() -> Json:
            return {"spec": self.with_typo(spec()) if self.random.random() < typos else spec()}

        return [manifest(api_version, kind, name) | body() for name in NAMES[:count]]

    def endpoint_slice(self, name: str) -> Json:
        endpoints = [{"addresses": [address]} for address in self.some(*self.addresses)]
        body = {"addressType": "IPv4", "endpoints": endpoints, "ports": [{"name": self.one("http", "tcp", "any"), "port": HTTP}]}
        return manifest("discovery.k8s.io/v1", "EndpointSlice", name, {"kubernetes.io/service-name": name}) | body

    def resources(self) -> list[Json]:
        """In random order. There is one Gateway of each API, because each one gets pods."""
        networking, security, gateway_api = (f"{group}/v1" for group in (NETWORKING, SECURITY, GATEWAY_API))
        unreadable = {"type": "kubernetes.io/tls", "stringData": {"tls.crt": "no certificate", "tls.key": "no key"}}
        resources = [
            *self.specs(networking, "ServiceEntry", 50, self.service_entry),
            *self.specs(networking, "WorkloadEntry", 15, self.workload_entry),
            *self.specs(networking, "WorkloadGroup", 5, self.workload_group),
            *self.specs(networking, "VirtualService", 45, self.virtual_service),
            *self.specs(networking, "DestinationRule", 35, self.destination_rule),
            *self.specs(networking, "Sidecar", 10, self.sidecar),
            *self.specs(networking, "Gateway", 1, self.istio_gateway, typos=0),
            *self.specs(f"{NETWORKING}/v1alpha3", "EnvoyFilter", 10, self.envoy_filter),
            *self.specs(gateway_api, "Gateway", 1, self.gateway, typos=0),
            *self.specs(gateway_api, "ListenerSet", 8, self.listener_set),
            *self.specs(gateway_api, "HTTPRoute", 50, self.http_route),
            *self.specs(gateway_api, "GRPCRoute", 15, self.grpc_route),
            *self.specs(gateway_api, "TCPRoute", 12, self.tcp_route),
            *self.specs(gateway_api, "TLSRoute", 8, self.tls_route),
            *self.specs(gateway_api, "BackendTLSPolicy", 10, self.backend_tls_policy),
            *self.specs(gateway_api, "ReferenceGrant", 5, self.reference_grant, typos=0),
            *self.specs(security, "AuthorizationPolicy", 30, self.authorization_policy),
            *self.specs(security, "PeerAuthentication", 10, self.peer_authentication),
            *self.specs(security, "RequestAuthentication", 12, self.request_authentication),
            *self.specs("isthmus.dev/v1alpha1", "RateLimitPolicy", 15, self.rate_limit_policy),
            *self.specs("isthmus.dev/v1alpha1", "FailoverPolicy", 5, self.failover_policy, typos=0),
            *self.specs("telemetry.istio.io/v1", "Telemetry", 12, self.telemetry),
            *self.specs("v1", "Service", 8, self.service, typos=0),
            *(self.endpoint_slice(name) for name in NAMES[:10]),
            *(manifest("multicluster.x-k8s.io/v1beta1", "ServiceExport", name) for name in NAMES[:10]),
            *(manifest("v1", "Secret", name) | unreadable for name in NAMES[:2]),
            *(manifest("v1", "ConfigMap", name) | {"data": {"ca.crt": "no certificate"}} for name in NAMES[:2]),
        ]
        for policy in resources:
            if policy["kind"] == "AuthorizationPolicy":
                policy["metadata"]["labels"] |= self.maybe(**{"isthmus.dev/share": "clusterset"})
        self.random.shuffle(resources)
        return resources


def manifest(api_version: str, kind: str, name: str, labels: dict[str, str] | None = None) -> Json:
    metadata = {"name": name, "namespace": TEAM, "labels": {LABEL: "true", **(labels or {})}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}


def qualified_kind(resource: Json) -> str:
    """As kubectl prints and accepts it: `service`, or `gateway.networking.istio.io`."""
    group = resource["apiVersion"].rpartition("/")[0]
    return f"{resource['kind'].lower()}.{group}".rstrip(".")
