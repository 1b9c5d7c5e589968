//! Builds a federation and an API server from YAML.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_exports::local::{InvalidExport, LocalExport, LocalView};
use agent_imports::pod_access::{PodAccess, ServiceAccess};
use agent_imports::{PlanConfig, VipView};
use federation_model::export::{InternalTrafficPolicy, Protocol, SessionAffinity};
use federation_model::{
    Cluster, ClusterId, Endpoint, Export, ExportKind, ExportScope, FederationView, IpFamily, Lease,
    Revision, ServiceId, ServicePort, UnixMillis, VipRanges, Zone, testing,
};
use serde::Deserialize;
use serde_json::Value;

use crate::input::PublishState;
use crate::testing::Store;
use crate::{CatalogBuilder, EgressPorts, Input, PortRange};

/// The document with `kind: Federation`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Federation {
    #[allow(dead_code, reason = "distinguishes the documents")]
    pub(crate) kind: String,
    /// No view was received.
    pub(crate) unknown: bool,
    /// No server has confirmed the view since the start.
    pub(crate) cached: bool,
    /// This cluster has not joined, or was removed.
    pub(crate) not_a_member: bool,
    /// Default IPv4.
    pub(crate) families: Vec<IpFamily>,
    /// Default 10.9.0.1.
    pub(crate) gateways: Option<BTreeSet<IpAddr>>,
    pub(crate) expired: BTreeSet<ClusterId>,
    pub(crate) exports: Vec<ExportSpec>,
    /// Services without a VIP.
    pub(crate) without_vip: BTreeSet<ServiceId>,
    /// Reasons of invalid exports: `NoService`, `InvalidServiceType`, or `field: problem`.
    pub(crate) invalid: BTreeMap<ServiceId, String>,
    /// `pending`, `committed`, or the reason of a rejection.
    pub(crate) publish_states: BTreeMap<ServiceId, String>,
}

/// One export.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExportSpec {
    pub(crate) cluster: ClusterId,
    pub(crate) service: ServiceId,
    #[serde(default)]
    pub(crate) age: u64,
    #[serde(default)]
    pub(crate) headless: bool,
    /// `http:80/TCP`, or `:80/TCP` without a name.
    #[serde(default)]
    pub(crate) ports: Vec<String>,
    #[serde(default)]
    pub(crate) not_ready: bool,
    #[serde(default)]
    pub(crate) affinity: Option<u32>,
    #[serde(default)]
    pub(crate) local: bool,
    #[serde(default)]
    pub(crate) distribution: Option<String>,
    #[serde(default)]
    pub(crate) families: BTreeSet<IpFamily>,
    #[serde(default)]
    pub(crate) labels: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) annotations: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) scope: Option<BTreeSet<ClusterId>>,
    #[serde(default)]
    pub(crate) endpoints: Vec<EndpointSpec>,
    /// For own exports: the federation does not have it yet.
    #[serde(default)]
    pub(crate) not_sent: bool,
    /// For own exports: the local view no longer has it.
    #[serde(default)]
    pub(crate) withdrawn: bool,
}

/// One endpoint.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EndpointSpec {
    pub(crate) address: IpAddr,
    #[serde(default)]
    pub(crate) hostname: Option<String>,
    #[serde(default)]
    pub(crate) zone: Option<Zone>,
    #[serde(default)]
    pub(crate) not_ready: bool,
}

/// The cluster of the controller.
pub(crate) const HERE: &str = "east";

/// The controller's input and the API server, from a document with `kind: Federation` and
/// Kubernetes objects.
pub(crate) fn setup(yaml: &str) -> (Input, Store) {
    let mut api = Store::default();
    let mut federation = Federation::default();
    for document in serde_saphyr::from_multiple::<Value>(yaml).unwrap() {
        match document["kind"].as_str().unwrap() {
            "Federation" => federation = serde_json::from_value(document).unwrap(),
            _ => api.put(document),
        }
    }

    (input(&federation), api)
}

/// The federation's view and the local view.
pub(crate) fn views(federation: &Federation) -> (FederationView, LocalView) {
    let here: ClusterId = HERE.parse().unwrap();
    let mut view = FederationView {
        revision: Revision(7),
        ..FederationView::default()
    };

    let mut local = LocalView::default();
    let exporters = federation
        .exports
        .iter()
        .map(|export| export.cluster.clone());

    for id in exporters
        .chain([here.clone()])
        .chain(federation.expired.iter().cloned())
    {
        let expired = federation.expired.contains(&id);
        let cluster = cluster(&id, expired);
        view.clusters.insert(id, cluster);
    }

    for spec in &federation.exports {
        let export = export(spec);
        if spec.cluster == here && !spec.withdrawn {
            let own = LocalExport::new(export.clone());
            local.exports.insert(spec.service.clone(), Arc::new(own));
        }

        if !spec.not_sent {
            let exporters = view.exports.get_or_insert_with(&spec.service, Arc::default);
            Arc::make_mut(exporters).insert(spec.cluster.clone(), Arc::new(export));
        }
    }

    local.invalid = federation
        .invalid
        .iter()
        .map(|(id, text)| (id.clone(), invalid_export(text)))
        .collect();

    let with_vip = view
        .exports
        .keys()
        .filter(|id| !federation.without_vip.contains(*id))
        .cloned();

    view.vips = with_vip
        .zip(0..)
        .map(|(id, index)| (id, VipRanges::DEFAULT.nth(index).unwrap()))
        .collect();

    if federation.not_a_member {
        view.clusters.remove(&here);
    }

    (view, local)
}

pub(crate) fn input(federation: &Federation) -> Input {
    let here: ClusterId = HERE.parse().unwrap();
    let (mut view, local) = views(federation);
    let all = view
        .exports
        .values()
        .flat_map(|exporters| exporters.values());
    let mut ports = EgressPorts::new(PortRange::default());

    ports.assign(
        all.flat_map(|export| {
            let forwarded = export
                .ports
                .iter()
                .filter(|port| port.protocol != Protocol::Sctp);
            forwarded.map(|port| ServicePortId {
                service: export.service.clone(),
                port: port.port,
            })
        }),
        &Default::default(),
    );

    if federation.unknown {
        view = FederationView::default();
    }

    let families = match federation.families.as_slice() {
        [] => vec![IpFamily::IPv4],
        given => given.to_vec(),
    };

    // The addresses that Kubernetes assigns to each derived Service.
    let assigned = ServiceAccess {
        cluster_ips: vec!["10.96.0.9".parse().unwrap(), "fd00:96::9".parse().unwrap()],
        ..ServiceAccess::default()
    };
    let services = view.vips.keys().map(|id| (id.clone(), assigned.clone()));
    let services = services.collect();

    Input {
        plan: Arc::new(PlanConfig {
            trust_domain: "east.example".parse().unwrap(),
            cluster: here.clone(),
            bundle: None,
            vip_view: VipView::unmapped(),
            listen_ports: None,
            namespaces: None,
            pod_access: PodAccess {
                has_derived_services: true,
                services,
                ..PodAccess::default()
            },
            paths: agent_imports::LocalPaths::default(),
        }),
        clusterset: "example".parse().unwrap(),
        families,
        catalog: CatalogBuilder::default().build(&here, &view, &local, !federation.cached),
        publish_states: Arc::new(
            federation
                .publish_states
                .iter()
                .map(|(id, text)| (id.clone(), publish_state(text)))
                .collect(),
        ),
        gateways: federation
            .gateways
            .clone()
            .unwrap_or_else(|| ["10.9.0.1".parse().unwrap()].into()),
        listen_ports: ports.ports(),
        direct: Arc::default(),
        remote: Arc::default(),
        creatable_namespaces: Arc::default(),
    }
}

fn publish_state(text: &str) -> PublishState {
    match text {
        "pending" => PublishState::Pending,
        "committed" => PublishState::Committed,
        reason => PublishState::Rejected(reason.to_owned()),
    }
}

fn invalid_export(text: &str) -> InvalidExport {
    match text.split_once(": ") {
        Some((field, problem)) => InvalidExport::Field {
            field: field.to_owned(),
            problem: problem.to_owned(),
        },
        None if text == "NoService" => InvalidExport::NoService,
        None => InvalidExport::InvalidServiceType,
    }
}

fn cluster(id: &ClusterId, expired: bool) -> Cluster {
    let mut cluster = testing::cluster(id.as_str());
    cluster.trust_domain = format!("{id}.example").parse().unwrap();
    if expired {
        cluster.lease = Lease::Expired { at: UnixMillis(1) };
    }
    cluster
}

fn export(spec: &ExportSpec) -> Export {
    let ready = u32::from(!spec.not_ready);
    Export {
        service: spec.service.clone(),
        first_seen: UnixMillis(spec.age),
        kind: if spec.headless {
            ExportKind::Headless
        } else {
            ExportKind::ClusterSetIp
        },
        ports: spec.ports.iter().map(|text| port(text)).collect(),
        session_affinity: match spec.affinity {
            None => SessionAffinity::None,
            Some(timeout_seconds) => SessionAffinity::ClientIp { timeout_seconds },
        },
        internal_traffic_policy: if spec.local {
            InternalTrafficPolicy::Local
        } else {
            InternalTrafficPolicy::Cluster
        },
        traffic_distribution: spec.distribution.clone(),
        ip_families: spec.families.clone(),
        labels: spec.labels.clone(),
        annotations: spec.annotations.clone(),
        scope: spec
            .scope
            .clone()
            .map_or(ExportScope::All, ExportScope::Clusters),
        localities: vec![testing::locality(ready, 1)],
        endpoints: spec.endpoints.iter().map(endpoint).collect(),
        ..testing::export(spec.cluster.as_str(), "demo/echo")
    }
}

fn endpoint(spec: &EndpointSpec) -> Endpoint {
    Endpoint {
        address: spec.address,
        vip_service: None,
        target_ports: Vec::new(),
        hostname: spec.hostname.as_ref().map(|name| name.parse().unwrap()),
        zone: spec.zone.clone(),
        ready: !spec.not_ready,
    }
}

fn port(text: &str) -> ServicePort {
    let (name, rest) = text.split_once(':').unwrap();
    let (number, protocol) = rest.split_once('/').unwrap();
    let known = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];

    ServicePort {
        name: (!name.is_empty()).then(|| name.parse().unwrap()),
        protocol: known
            .into_iter()
            .find(|known| known.as_str() == protocol)
            .unwrap(),
        app_protocol: None,
        port: number.parse().unwrap(),
    }
}
