"""The page of the annotations and labels. Generation fails if the sources have a name of `isthmus.dev` that the page lacks."""

import re

from from_sources import read
from markdown import ROOT, comment_before, page, table

NAME = r'"((?:[a-z]+\.)?isthmus\.dev/[\w-]+)"'
# The names that users set. Each is a constant whose doc comment describes it.
SECTIONS = {
    "Labels": [
        "agent/objects/src/service_labels/labels.rs",
        "agent/inject/src/manifest.rs",
        "agent/inject/src/ambient.rs",
        "agent/policy/src/access/policies.rs",
        "agent/objects/src/sharing.rs",
    ],
    "Annotations of a ServiceExport": ["agent/objects/src/service_export.rs", "agent/exports/src/derive/annotations.rs"],
    "Annotations of a Gateway": ["agent/translate/src/ingress/global/annotations.rs"],
    "Annotations of a pod": ["agent/inject/src/options.rs"],
}
# Names, the object that has them, and their meaning.
FOREIGN = [
    ("istio-injection istio.io/rev", "Label", "Adds sidecars, with the chart value `sidecars.istio`."),
    (
        "istio.io/dataplane-mode istio.io/use-waypoint",
        "Label",
        "Aliases of the labels above, with the chart value `ambient.istioLabel`.",
    ),
    (
        "istio.io/ingress-use-waypoint istio.io/use-waypoint-namespace",
        "Label",
        "See [Waypoints](../tasks/waypoints.md).",
    ),
    ("istio.io/dry-run", "AuthorizationPolicy annotation", "With `true`, the policy denies nothing."),
    ("networking.istio.io/service-type", "Gateway annotation", "With `ClusterIP`, the Gateway gets no load balancer."),
    (
        "service.istio.io/canonical-name service.istio.io/canonical-revision",
        "Pod label",
        "The service and version in metrics. The defaults are the usual labels for the name and version of an application.",
    ),
    (
        "prometheus.io/scrape prometheus.io/port prometheus.io/path prometheus.io/scheme prometheus.istio.io/scrape-targets",
        "Pod annotation",
        "The application metrics that the sidecar [merges](telemetry.md#metrics) with its own metrics.",
    ),
    ("topology.kubernetes.io/zone", "Node label", "The zone of the node's pods."),
    (
        "node.kubernetes.io/exclude-from-external-load-balancers",
        "Node label",
        "With a NodePort Service, the node is a gateway address only if no other node is available.",
    ),
    (
        "openshift.io/sa.scc.uid-range openshift.io/sa.scc.supplemental-groups",
        "Namespace annotation",
        "Proxies run as the last user and group of these ranges.",
    ),
]
WRITTEN = [
    ("isthmus.dev/sidecar", "Pod label", "The pod has a sidecar."),
    ("isthmus.dev/sidecar-version", "Pod annotation", "The release that added the sidecar. `isthmus upgrade` compares it."),
    ("isthmus.dev/gateway", "Pod label", "The pod is an injected gateway in a Deployment of yours."),
    ("isthmus.dev/replica", "Pod label", "The agent takes part in the leader election."),
    ("isthmus.dev/config", "Pod annotation", "The hash of a component's configuration. A change starts a rollout."),
    ("isthmus.dev/fixed-replicas", "Deployment annotation", "The agent maintains the replica count of this gateway."),
    ("isthmus.dev/content", "Annotation", "The hash of the content that the agent has applied to the object."),
    ("isthmus.dev/direct", "Service and EndpointSlice label", "The import leads directly to local pods."),
    ("isthmus.dev/failover-endpoints", "EndpointSlice label", "The Service of a user fails over through this slice."),
    ("isthmus.dev/address", "Lease annotation", "The address of the leading agent."),
    ("isthmus.dev/corefile", "CoreDNS pod annotation", "The hash of the configuration with which the pod started."),
    ("isthmus.dev/stub-domain", "kube-dns ConfigMap annotation", "The address that the agent has added to `stubDomains`."),
    (
        "isthmus.dev/compatibility-version",
        "ConfigMap annotation",
        "Only release 0.5 writes it. An upgrade recognizes that release by it.",
    ),
    ("isthmus.dev/sidecars-implied", "ConfigMap annotation", "Only ambient mode or ingress gateways enable the webhook."),
    (
        "isthmus.dev/zone isthmus.dev/name-server isthmus.dev/name-servers",
        "Service annotation",
        "The zone and the name servers of [global DNS](../tasks/global-dns.md).",
    ),
    ("isthmus.dev/cluster", "Secret annotation", "The cluster of a join token."),
    ("isthmus.dev/role", "CertificateSigningRequest annotation", "The highest role that `isthmus login` requests."),
    ("isthmus.dev/node-namespace-of", "Namespace label", "The CLI has created the namespace for the DaemonSets."),
    ("isthmus.dev/probe-expires", "Namespace label", "The Unix time after which the CLI removes the namespace of a check."),
    ("isthmus.dev/accepts-waypoints", "Exported endpoint label", "Waypoints of other clusters can route to the endpoint."),
    ("isthmus.dev/keeps-connections", "Exported endpoint label", "Idle connections to the endpoint can stay open longer."),
    (
        "isthmus.dev/subset-only",
        "Exported endpoint label",
        "On these ports, other clusters reach the endpoint only through a subset.",
    ),
    ("machines.isthmus.dev/group", "WorkloadEntry label", "The WorkloadGroup of a virtual machine."),
    (
        "machines.isthmus.dev/token-hash machines.isthmus.dev/key-hash",
        "WorkloadEntry annotation",
        "The hashes of the machine's join token and key.",
    ),
    (
        "machines.isthmus.dev/ready machines.isthmus.dev/heartbeat",
        "WorkloadEntry annotation",
        "The result of the machine's probe, and a value that changes while the machine is connected.",
    ),
]
# Condition types, controller names, a signer, a load balancer class and an API version.
OTHER_NAMES = {
    "ambient.isthmus.dev/Redirected",
    *(
        f"isthmus.dev/{name}"
        for name in ("Valid", "GlobalHosts", "ReachesOtherNodes", "agent", "login", "mesh", "vip", "v1alpha1")
    ),
}


def constants(sources: list[str]) -> list[tuple[str, str]]:
    lines = read(sources)
    found = [(re.search(rf"const \w+: &str = {NAME}", line), index) for index, line in enumerate(lines)]
    rows = [(f"`{name[1]}`", comment_before(lines, index, "///")) for name, index in found if name and name[1] not in OTHER_NAMES]
    assert rows and all(description for _, description in rows), sources
    return rows


def listed(rows: list[tuple[str, str, str]]) -> str:
    cells = [(", ".join(f"`{name}`" for name in names.split()), place, meaning) for names, place, meaning in rows]
    return table(["name", "kind", "meaning"], cells)


def names_in_sources() -> set[str]:
    names: set[str] = set()
    for directory in ("agent", "east-west-gateway", "federation"):
        for path in ROOT.glob(f"{directory}/*/src/**/*.rs"):
            if "test" not in str(path.relative_to(ROOT)):
                names.update(re.findall(NAME, path.read_text().partition("#[cfg(test)]\nmod tests {")[0]))
    return names - OTHER_NAMES


def reference() -> str:
    text = page(
        "Annotations and labels",
        "Commas separate the items of a list. For examples, see [Sidecars](../tasks/sidecars.md).",
        *(f"## {title}\n\n{table(['name', 'meaning'], constants(sources))}" for title, sources in SECTIONS.items()),
        "## Names of other projects\n\nIsthmus reads these names, and [Istio's pod annotations](istio.md#pod-annotations).",
        listed(FOREIGN),
        "## Written by Isthmus\n\nDo not change these values.",
        listed(WRITTEN),
    )
    missing = sorted(name for name in names_in_sources() if f"`{name}`" not in text)
    assert not missing, f"add to {__name__}.py: {missing}"
    table_source = (ROOT / "agent/objects/src/names/table.rs").read_text()
    unchecked = sorted(name for name in re.findall(r"`isthmus\.dev/([\w-]+)`", text) if f'"{name}"' not in table_source)
    assert not unchecked, f"add to agent/objects/src/names/table.rs: {unchecked}"
    return text
