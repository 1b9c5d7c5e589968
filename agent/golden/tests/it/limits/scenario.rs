//! The Service `shop/app` of east with random limits, what these limits allow, and the events that
//! must not widen them.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

/// The other clusters, with their regions.
pub(super) const CLUSTERS: [(&str, &str); 3] = [("west", "eu"), ("north", "eu"), ("south", "us")];
/// The local clients, with their addresses. They have no proxy.
pub(super) const CLIENTS: [(&str, &str); 2] = [("friend", "10.0.0.1"), ("stranger", "10.0.0.2")];

/// One way in which requests can flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// A cluster imports the local Service.
    Import { cluster: &'static str },
    /// A cluster can fail over to the local Service without a promotion.
    AutomaticFailover { cluster: &'static str },
    /// A local client reaches a cluster under the Service's own name, once no local pod is ready.
    Failover {
        client: &'static str,
        cluster: &'static str,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Stateless,
    StatefulSet,
    Claim,
    Port,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Export {
    Generated,
    /// A user has annotated the generated export.
    Annotated,
    Handwritten,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Policy {
    None,
    Network,
    Authorization,
}

#[derive(Debug, Clone)]
pub(super) struct Setup {
    state: State,
    own_label: Option<(&'static str, &'static str)>,
    export: Export,
    /// Whether the export has the scope `west,south`.
    has_scope: bool,
    is_manual: bool,
    /// Whether the whole cluster allows only the region `eu`.
    allows_only_eu: bool,
    /// Whether the namespace excludes `north`.
    excludes_north: bool,
    /// It admits only `friend`.
    policy: Policy,
}

pub(super) fn setups() -> impl Strategy<Value = Setup> {
    use State::{Claim, Port, StatefulSet, Stateless};

    let own_labels = [
        None,
        None,
        Some(("isthmus.dev/export", "false")),
        Some(("isthmus.dev/cluster-local", "none")),
        Some(("isthmus.dev/cluster-local", "only")),
        Some(("isthmus.dev/cluster-local", "failover")),
    ];
    let parts = (
        select(vec![Stateless, Stateless, StatefulSet, Claim, Port]),
        select(own_labels.to_vec()),
        select(vec![
            Export::Generated,
            Export::Annotated,
            Export::Handwritten,
        ]),
        select(vec![Policy::None, Policy::Network, Policy::Authorization]),
        any::<[bool; 4]>(),
    );

    parts.prop_map(|(state, own_label, export, policy, flags)| {
        let [has_scope, is_manual, allows_only_eu, excludes_north] = flags;
        let has_annotations = export != Export::Generated;
        Setup {
            state,
            own_label,
            export,
            has_scope: has_scope && has_annotations,
            is_manual: is_manual && has_annotations,
            allows_only_eu,
            excludes_north,
            policy,
        }
    })
}

impl Setup {
    /// What the manual says that these resources allow.
    pub(super) fn allowed(&self) -> BTreeSet<Reach> {
        let label = self.own_label.map(|(_, value)| value);
        let inherits = self.state == State::Stateless;
        let is_generated = inherits && label != Some("false");
        let is_exported =
            label != Some("only") && (is_generated || self.export == Export::Handwritten);
        let fails_over =
            label == Some("failover") || (inherits && label.is_none_or(|it| it == "false"));

        let mut allowed = BTreeSet::new();
        for (cluster, region) in CLUSTERS {
            if is_exported && !(self.has_scope && cluster == "north") {
                allowed.insert(Reach::Import { cluster });
                if !self.is_manual {
                    allowed.insert(Reach::AutomaticFailover { cluster });
                }
            }

            let is_limited = (self.allows_only_eu && region != "eu")
                || (self.excludes_north && cluster == "north");
            for (client, _) in CLIENTS {
                let is_admitted = self.policy == Policy::None || client == "friend";
                if fails_over && is_admitted && !is_limited {
                    allowed.insert(Reach::Failover { client, cluster });
                }
            }
        }
        allowed
    }

    fn service(&self) -> Value {
        let port = if self.state == State::Port { 6379 } else { 80 };
        let ports = json!([{"name": "tcp", "port": port, "targetPort": 8080}]);
        let spec = json!({"clusterIP": "10.96.0.9", "selector": {"app": "app"}, "ports": ports});

        let mut service = resource("v1", "Service", "shop/app", spec);
        service["metadata"]["labels"] = json!(BTreeMap::from_iter(self.own_label));
        service
    }

    /// The policies select the pod by a label that the selector of the Service lacks.
    fn pod(&self) -> Value {
        let mut pod = pod("app", "10.0.0.9");
        pod["metadata"]["labels"]["tier"] = json!("backend");
        match self.state {
            State::StatefulSet => {
                let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "app", "uid": "1"});
                pod["metadata"]["ownerReferences"] = json!([owner]);
            }
            State::Claim => {
                pod["spec"]["volumes"] =
                    json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
            }
            State::Stateless | State::Port => {}
        }
        pod
    }

    fn export(&self) -> Option<Value> {
        let mut annotations = json!({});
        if self.has_scope {
            annotations["isthmus.dev/scope"] = json!("west,south");
        }
        if self.is_manual {
            annotations["isthmus.dev/failover"] = json!("Manual");
        }

        match self.export {
            Export::Generated => None,
            Export::Annotated => Some(export(annotations, true)),
            Export::Handwritten => Some(export(annotations, false)),
        }
    }

    fn policies(&self) -> Vec<Value> {
        let mut policies = Vec::new();
        if self.allows_only_eu {
            policies.push(failover_policy(
                "isthmus-system/all",
                json!({"allowedRegions": ["eu"]}),
            ));
        }
        if self.excludes_north {
            policies.push(failover_policy(
                "shop/team",
                json!({"excludedClusters": ["north"]}),
            ));
        }

        let backend = json!({"matchLabels": {"tier": "backend"}});
        match self.policy {
            Policy::None => {}
            Policy::Network => {
                let from = json!([{"podSelector": {"matchLabels": {"app": "friend"}}}]);
                let spec = json!({"podSelector": backend, "ingress": [{"from": from}]});
                policies.push(resource(
                    "networking.k8s.io/v1",
                    "NetworkPolicy",
                    "shop/app",
                    spec,
                ));
            }
            Policy::Authorization => {
                let rules = json!([{"from": [{"source": {"ipBlocks": ["10.0.0.1"]}}]}]);
                let spec = json!({"selector": backend, "rules": rules});
                policies.push(resource(
                    "security.istio.io/v1",
                    "AuthorizationPolicy",
                    "shop/app",
                    spec,
                ));
            }
        }
        policies
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    DeleteExport,
    /// A generated export is deleted with its Service.
    ReplaceService,
    DeletePod,
    Restart,
    /// The agent no longer has the last valid version of an invalid policy.
    RestartWithoutPolicies,
    /// The policy of the walk-through, which sets only the order.
    AddSpecificPolicy,
    /// Replaces a text in all resources of a kind.
    Mistype {
        kind: &'static str,
        right: &'static str,
        wrong: &'static str,
    },
}

#[rustfmt::skip]
const TYPING_ERRORS: [(&str, &str, &str); 14] = [
    ("ServiceExport", "west,south", "west,south,"),
    ("ServiceExport", "west,south", "west;south"),
    ("ServiceExport", "/scope", "/scpoe"),
    ("ServiceExport", "isthmus.dev/", "isthmus.io/"),
    ("ServiceExport", "Manual", "Manul"),
    ("ServiceExport", "annotations", "labels"),
    ("Service", "\"only\"", "\"onyl\""),
    ("Service", "\"false\"", "\"False\""),
    ("Service", "isthmus.dev/", "istmus.dev/"),
    ("Service", "\"labels\"", "\"annotations\""),
    ("FailoverPolicy", "allowedRegions", "allowedRegion"),
    ("FailoverPolicy", "[\"north\"]", "\"north\""),
    ("AuthorizationPolicy", "ipBlocks", "ipBlock"),
    ("AuthorizationPolicy", "\"selector\"", "\"selectors\""),
];

pub(super) fn events() -> impl Strategy<Value = Event> {
    let others = vec![
        Event::DeleteExport,
        Event::ReplaceService,
        Event::DeletePod,
        Event::Restart,
        Event::RestartWithoutPolicies,
        Event::AddSpecificPolicy,
    ];
    let typing_errors = select(TYPING_ERRORS.to_vec());

    prop_oneof![
        2 => select(others),
        1 => typing_errors.prop_map(|(kind, right, wrong)| Event::Mistype { kind, right, wrong }),
    ]
}

/// The objects in the API server of east.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) objects: Vec<Value>,
}

impl Cluster {
    pub(super) fn new(setup: &Setup) -> Self {
        let labels = json!({"isthmus.dev/export": "true", "isthmus.dev/cluster-local": "failover"});
        let metadata = json!({"name": "shop", "labels": labels});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});

        let mut objects = vec![namespace, setup.service(), setup.pod(), slice()];
        objects.extend(CLIENTS.map(|(name, address)| pod(name, address)));
        objects.extend(setup.export());
        objects.extend(setup.policies());
        Self { objects }
    }

    pub(super) fn begin(&mut self, event: Event) {
        match event {
            Event::DeleteExport => self.delete("ServiceExport"),
            Event::ReplaceService => {
                self.delete("Service");
                if self.find("ServiceExport").is_some_and(is_generated) {
                    self.delete("ServiceExport");
                }
            }
            Event::DeletePod => {
                self.delete("Pod");
                self.delete("EndpointSlice");
            }
            Event::Restart | Event::RestartWithoutPolicies => {}
            Event::AddSpecificPolicy => {
                let spec = json!({"services": ["app"], "order": "Latency"});
                self.objects.push(failover_policy("shop/app", spec));
            }
            Event::Mistype { kind, right, wrong } => {
                for object in self.objects.iter_mut().filter(|it| it["kind"] == kind) {
                    *object = mistyped(object, right, wrong);
                }
            }
        }
    }

    /// Creates a replaced Service again.
    pub(super) fn finish(&mut self, setup: &Setup) {
        if self.find("Service").is_none() {
            self.objects.push(setup.service());
        }
    }

    /// The object `app` of a kind.
    pub(super) fn find(&self, kind: &str) -> Option<&Value> {
        self.objects.iter().find(|it| is_app(it, kind))
    }

    pub(super) fn delete(&mut self, kind: &str) {
        self.objects.retain(|it| !is_app(it, kind));
    }
}

/// Annotations in the place of labels join the labels that the object has.
fn mistyped(object: &Value, right: &str, wrong: &str) -> Value {
    if (right, wrong) != ("annotations", "labels") {
        return serde_json::from_str(&object.to_string().replace(right, wrong)).unwrap();
    }

    let mut object = object.clone();
    let annotations = std::mem::replace(&mut object["metadata"]["annotations"], json!({}));
    for (key, value) in annotations.as_object().unwrap() {
        object["metadata"]["labels"][key] = value.clone();
    }
    object
}

fn is_app(object: &Value, kind: &str) -> bool {
    object["kind"] == kind && object["metadata"]["name"] == "app"
}

pub(super) fn is_generated(export: &Value) -> bool {
    export["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "isthmus"
}

pub(super) fn export(annotations: Value, is_generated: bool) -> Value {
    let mut export = resource(
        "multicluster.x-k8s.io/v1beta1",
        "ServiceExport",
        "shop/app",
        json!({}),
    );
    export["metadata"]["annotations"] = annotations;
    if is_generated {
        export["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "isthmus"});
    }
    export
}

fn resource(api_version: &str, kind: &str, key: &str, spec: Value) -> Value {
    let (namespace, name) = key.split_once('/').unwrap();
    let metadata = json!({"namespace": namespace, "name": name});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn failover_policy(key: &str, spec: Value) -> Value {
    resource("isthmus.dev/v1alpha1", "FailoverPolicy", key, spec)
}

fn pod(name: &str, address: &str) -> Value {
    let mut pod = resource(
        "v1",
        "Pod",
        &format!("shop/{name}"),
        json!({"serviceAccountName": name}),
    );
    pod["metadata"]["labels"] = json!({"app": name});
    pod["status"] =
        json!({"podIPs": [{"ip": address}], "conditions": [{"type": "Ready", "status": "True"}]});
    pod
}

fn slice() -> Value {
    json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"namespace": "shop", "name": "app", "labels": {"kubernetes.io/service-name": "app"}},
        "addressType": "IPv4",
        "ports": [{"name": "tcp", "port": 8080}],
        "endpoints": [{"addresses": ["10.0.0.9"]}],
    })
}
