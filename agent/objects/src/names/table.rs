//! The labels and annotations under `isthmus.dev/`. `make docs` compares them with the reference.

use super::Place::{self, Annotation, Label};

/// A label or annotation that users set.
#[derive(Debug)]
pub(super) struct Setting {
    /// Without the domain.
    pub(super) name: &'static str,
    pub(super) place: Place,
    /// The kinds on which it has an effect.
    pub(super) kinds: &'static [&'static str],
    /// Its valid values; empty if its own parser checks them.
    pub(super) values: &'static [&'static str],
}

const EXPORT: &[&str] = &["ServiceExport"];
const GATEWAY: &[&str] = &["Gateway"];
const POD: &[&str] = &["Pod"];
const SHARED: &[&str] = &[
    "AuthorizationPolicy",
    "HTTPRoute",
    "GRPCRoute",
    "VirtualService",
    "DestinationRule",
];

#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    setting("inject", Label, &["Pod", "Namespace"]).one_of(&["enabled", "disabled"]),
    setting("dataplane-mode", Label, &["Pod", "Namespace"]).one_of(&["ambient", "none"]),
    setting("use-waypoint", Label, &["Pod", "Service", "Namespace"]),
    setting("export", Label, &["Service", "Namespace"]).one_of(&["true", "false"]),
    setting("cluster-local", Label, &["Service", "Namespace"]).one_of(&["failover", "none", "only"]),
    setting("share", Label, SHARED).one_of(&["clusterset"]),
    setting("mtls", Annotation, EXPORT),
    setting("scope", Annotation, &["ServiceExport", "Service"]),
    setting("identities", Annotation, EXPORT),
    setting("proxy-protocol", Annotation, EXPORT),
    setting("endpoint-labels", Annotation, EXPORT),
    setting("capacity", Annotation, EXPORT),
    setting("failover", Annotation, EXPORT),
    setting("term", Annotation, EXPORT),
    setting("health-check", Annotation, &["ServiceExport", "Gateway"]),
    setting("global", Annotation, GATEWAY),
    setting("public-addresses", Annotation, GATEWAY),
    setting("exclude-outbound-ports", Annotation, POD),
    setting("exclude-outbound-ips", Annotation, POD),
    setting("exclude-outbound-users", Annotation, POD),
    setting("include-outbound-ips", Annotation, POD),
    setting("exclude-inbound-ports", Annotation, POD),
    setting("include-inbound-ports", Annotation, POD),
    setting("client-address", Annotation, POD),
    setting("refuse-when-closed", Annotation, POD),
    setting("proxy-cpu", Annotation, POD),
    setting("proxy-cpu-limit", Annotation, POD),
    setting("proxy-memory", Annotation, POD),
    setting("proxy-memory-limit", Annotation, POD),
    setting("merge-metrics", Annotation, POD).one_of(&["true", "false"]),
];

/// The names that Isthmus and its labs write themselves.
pub(super) const WRITTEN: &[&str] = &[
    "accepts-waypoints",
    "address",
    "cluster",
    // The chart of release 0.5 has written it, so `isthmus analyze` can meet it in manifests.
    "compatibility-version",
    "config",
    "content",
    "corefile",
    "direct",
    "failover-endpoints",
    "fixed-replicas",
    "gateway",
    "keeps-connections",
    "subset-only",
    "lab",
    "name-server",
    "name-servers",
    "node-namespace-of",
    "probe-expires",
    "replica",
    "role",
    "sidecar",
    "sidecar-version",
    "sidecars-implied",
    "stub-domain",
    "zone",
];

const fn setting(name: &'static str, place: Place, kinds: &'static [&'static str]) -> Setting {
    Setting {
        name,
        place,
        kinds,
        values: &[],
    }
}

impl Setting {
    const fn one_of(self, values: &'static [&'static str]) -> Self {
        Self { values, ..self }
    }
}
