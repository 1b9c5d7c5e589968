//! Services: those of users, for exports and to locate the gateways; and the derived ones that the
//! controller writes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_mcs::content::DerivedContent;
use agent_mcs::observed::{ObjectName, ObservedObject};
use agent_mcs::parse;
use agent_objects::service_labels;
use agent_objects::{DerivedService, Document, Finding, Kind, ObjectKey, Resource, decode, names};
use agent_translate::cluster::waypoint_labels;
use federation_model::ServiceId;
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::put;
use super::{Insert, WatchedKind, managed};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct Services;

/// What is kept of a Service.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ServiceItem {
    pub(super) id: ServiceId,
    /// What exports and the gateways need; `None` for a derived Service.
    pub(super) exportable: Option<(Arc<Service>, LoadBalancer)>,
    /// What the controller compares, for a Service with the label or the name of a derived one.
    pub(super) observed: Option<(ObjectName, Arc<ObservedObject<DerivedContent>>)>,
    /// What the plan needs of a derived Service.
    pub(super) derived: Option<Arc<DerivedService>>,
    /// What sidecars and Gateways need: the cluster IPs, none for a headless or ExternalName
    /// Service. `None`: they do not use the Service.
    pub(super) cluster_ips: Option<Vec<IpAddr>>,
}

/// `status.loadBalancer.ingress`, for the gateways' Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::source) struct LoadBalancer {
    pub(in crate::source) ips: Vec<String>,
    pub(in crate::source) hostnames: Vec<String>,
}

impl ServiceItem {
    pub(super) fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let service: Service = decode(document)?;
        let managed = managed::is_managed_service(&service.metadata);
        let is_observed = managed || managed::is_derived_name(&document.key().name);
        let observed = is_observed.then(|| parse::derived(&service)).flatten();
        let spec = service.spec.as_ref();
        let cluster_ips = spec
            .and_then(|spec| spec.cluster_ips.as_deref())
            .unwrap_or_default();

        let cluster_ips: Vec<IpAddr> = cluster_ips
            .iter()
            .filter_map(|ip| ip.parse().ok())
            .collect();
        let content = observed
            .as_ref()
            .and_then(|(_, object)| object.content.as_ref());

        let derived = content.map(|content| DerivedService {
            import: content.import.name.clone(),
            cluster_ips: cluster_ips.clone(),
            is_direct: content.is_direct,
        });

        Ok(Self {
            id: document.service_id()?,
            derived: if managed { derived.map(Arc::new) } else { None },
            cluster_ips: (!managed).then_some(cluster_ips),
            observed,
            exportable: (!managed).then(|| {
                let balancer = load_balancer(&service);
                (Arc::new(reduced(service)), balancer)
            }),
        })
    }
}

impl WatchedKind for Services {
    fn resource(&self) -> &Resource {
        &Service::RESOURCE
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let ServiceItem {
            id,
            exportable,
            observed,
            derived,
            cluster_ips,
        } = ServiceItem::decode(document)?;

        Ok(Box::new(move |index| {
            let observed = match observed {
                Some((name, object)) => put(&mut index.observed.derived, name, object),
                None => remove_derived(index, &ObjectKey::from(&id)),
            };
            let gateways = index.gateways.set_service(&id, exportable.as_ref());
            index.mesh.set_service(&id, cluster_ips);
            let of_user = exportable.as_ref().map(|(service, _)| Arc::clone(service));
            index.labels.inventory.set_service(&id, of_user);

            let addresses = set_derived(index, &id, derived);
            let local = match exportable {
                Some((service, _)) => index.local.set_service(id, service),
                None => index.local.remove_service(&id),
            };

            Touched {
                local: local || addresses,
                observed,
                gateways,
                problems: false,
            }
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        let observed = remove_derived(index, key);
        let Some(id) = key.service_id() else {
            return Touched::observed(observed);
        };

        let gateways = index.gateways.set_service(&id, None);
        index.mesh.set_service(&id, None);
        index.labels.inventory.set_service(&id, None);

        let local = index.local.remove_service(&id) | set_derived(index, &id, None);
        Touched {
            local,
            observed,
            gateways,
            problems: false,
        }
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let observed = index.observed.derived.keys().map(managed::object_key);
        let of_snapshot = index
            .local
            .objects()
            .derived_services
            .keys()
            .map(ObjectKey::from);

        index
            .local
            .service_keys()
            .chain(observed)
            .chain(of_snapshot)
            .collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.local.services() + index.observed.derived.len()
    }
}

fn set_derived(index: &mut Index, id: &ServiceId, service: Option<Arc<DerivedService>>) -> bool {
    index
        .mesh
        .set_derived(id, service.as_ref().map(|service| &service.cluster_ips));
    index.local.tables().derived_services.set(id, service)
}

fn remove_derived(index: &mut Index, key: &ObjectKey) -> bool {
    managed::object_name(key).is_some_and(|name| index.observed.derived.remove(&name).is_some())
}

fn load_balancer(service: &Service) -> LoadBalancer {
    let status = service
        .status
        .as_ref()
        .and_then(|status| status.load_balancer.as_ref());
    let ingress = status
        .and_then(|status| status.ingress.as_deref())
        .unwrap_or_default();

    LoadBalancer {
        ips: ingress
            .iter()
            .filter_map(|entry| entry.ip.clone())
            .collect(),
        hostnames: ingress
            .iter()
            .filter_map(|entry| entry.hostname.clone())
            .collect(),
    }
}

/// Drops the fields that neither exports nor proxies need.
fn reduced(service: Service) -> Service {
    let spec = service.spec.map(|spec| ServiceSpec {
        type_: spec.type_,
        cluster_ip: spec.cluster_ip.filter(|ip| ip == "None"),
        cluster_ips: spec
            .cluster_ips
            .filter(|ips| ips.first().is_some_and(|ip| ip == "None")),
        external_ips: spec.external_ips,
        external_name: spec.external_name,
        external_traffic_policy: spec.external_traffic_policy,
        ports: spec.ports,
        selector: spec.selector,
        session_affinity: spec.session_affinity,
        session_affinity_config: spec.session_affinity_config,
        internal_traffic_policy: spec.internal_traffic_policy,
        traffic_distribution: spec.traffic_distribution,
        ip_families: spec.ip_families,
        ..ServiceSpec::default()
    });

    let annotations = settings(service.metadata.annotations.as_ref());
    let mut labels = settings(service.metadata.labels.as_ref());
    labels.extend(waypoint_labels(&service.metadata));

    let ObjectMeta {
        namespace,
        name,
        uid,
        owner_references,
        ..
    } = service.metadata;

    Service {
        metadata: ObjectMeta {
            namespace,
            name,
            uid,
            owner_references,
            labels: Some(labels).filter(|labels| !labels.is_empty()),
            annotations: Some(annotations).filter(|annotations| !annotations.is_empty()),
            ..ObjectMeta::default()
        },
        spec,
        status: None,
    }
}

/// The labels or annotations that the agent reads. The settings of a ServiceExport are among them,
/// because on the Service they limit the export, or make it invalid.
fn settings(entries: Option<&BTreeMap<String, String>>) -> BTreeMap<String, String> {
    let entries = entries.into_iter().flatten();
    entries
        .filter(|(key, _)| names::is_for_export(key) || service_labels::reads_key(key))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}
