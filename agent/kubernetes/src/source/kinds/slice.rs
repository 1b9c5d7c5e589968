//! EndpointSlices: the most frequent objects, so they are decoded directly into a smaller type.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_mcs::content::SliceContent;
use agent_mcs::names::{SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE};
use agent_mcs::observed::{ObjectName, ObservedObject};
use agent_mcs::parse;
use agent_objects::{Document, Finding, Kind, ObjectKey, Resource, SERVICE_NAME_LABEL};
use federation_model::ServiceId;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::discovery::v1::{
    Endpoint, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::put;
use super::{Insert, WatchedKind, managed};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct EndpointSlices;

/// What is kept of an EndpointSlice.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SliceItem {
    /// Its Service, and what exports need; `None` without a Service and for slices that the
    /// controller wrote.
    pub(super) exportable: Option<(ServiceId, LeanSlice)>,
    /// What the controller compares, for a slice with its label or with a generated name.
    pub(super) observed: Option<(ObjectName, Arc<ObservedObject<SliceContent>>)>,
}

/// The fields that exports need, in a sixth of the memory of [`EndpointSlice`].
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::source) struct LeanSlice {
    pub(in crate::source) address_type: Box<str>,
    pub(in crate::source) ports: Box<[LeanPort]>,
    pub(in crate::source) endpoints: Box<[LeanEndpoint]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::source) struct LeanPort {
    #[serde(default)]
    pub(in crate::source) name: Option<Box<str>>,
    #[serde(default)]
    pub(in crate::source) protocol: Option<Box<str>>,
    #[serde(default)]
    pub(in crate::source) port: Option<i32>,
    #[serde(default)]
    pub(in crate::source) app_protocol: Option<Box<str>>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::source) struct LeanEndpoint {
    #[serde(default)]
    pub(in crate::source) addresses: Vec<Box<str>>,
    #[serde(default)]
    pub(in crate::source) conditions: LeanConditions,
    #[serde(default)]
    pub(in crate::source) hostname: Option<Box<str>>,
    #[serde(default)]
    pub(in crate::source) zone: Option<Box<str>>,
    #[serde(default)]
    pub(in crate::source) hints: Option<Box<EndpointHints>>,
    #[serde(default)]
    pub(in crate::source) target_ref: LeanReference,
    /// Kept only for the slices of the gateways.
    #[serde(default)]
    pub(in crate::source) node_name: Option<Box<str>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(in crate::source) struct LeanReference {
    #[serde(default)]
    uid: Option<Box<str>>,
    /// Kept only for the slices of the gateways.
    #[serde(default)]
    pub(in crate::source) name: Option<Box<str>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(in crate::source) struct LeanConditions {
    #[serde(default)]
    pub(in crate::source) ready: Option<bool>,
    #[serde(default)]
    pub(in crate::source) serving: Option<bool>,
    #[serde(default)]
    pub(in crate::source) terminating: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    metadata: Metadata,
    #[serde(default)]
    address_type: Box<str>,
    #[serde(default)]
    endpoints: Option<Vec<LeanEndpoint>>,
    #[serde(default)]
    ports: Option<Vec<LeanPort>>,
}

#[derive(Deserialize)]
struct Metadata {
    #[serde(default)]
    labels: Option<BTreeMap<String, String>>,
}

impl SliceItem {
    pub(super) fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest {
            metadata,
            address_type,
            endpoints,
            ports,
        } = document.parse_fast()?;

        let mut endpoints = endpoints.unwrap_or_default();
        for endpoint in &mut endpoints {
            endpoint.addresses.shrink_to_fit();
        }

        let lean = LeanSlice {
            address_type,
            ports: ports.unwrap_or_default().into(),
            endpoints: endpoints.into(),
        };

        let labels = metadata.labels.unwrap_or_default();
        let managed = labels
            .get(SLICE_MANAGED_BY)
            .is_some_and(|value| value == SLICE_MANAGED_BY_VALUE);

        let observed = if managed || managed::is_derived_slice_name(&document.key().name) {
            // Decoded again, completely: the controller must see fields that it did not write.
            parse::slice(&document.parse_fast::<EndpointSlice>()?)
        } else {
            None
        };

        let namespace = document.namespace()?;
        let service = if managed {
            None
        } else {
            labels
                .get(SERVICE_NAME_LABEL)
                .and_then(|name| name.parse().ok())
        };

        Ok(Self {
            exportable: service.map(|name| (ServiceId { namespace, name }, lean)),
            observed,
        })
    }
}

impl WatchedKind for EndpointSlices {
    fn resource(&self) -> &Resource {
        &EndpointSlice::RESOURCE
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let SliceItem {
            exportable,
            observed,
        } = SliceItem::decode(document)?;

        let key = document.key().clone();
        Ok(Box::new(move |index| {
            let observed = match observed {
                Some((name, object)) => put(&mut index.observed.slices, name, object),
                None => remove_managed(index, &key),
            };
            let gateways = index.gateways.set_slice(&key, exportable.as_ref());
            index.slice_changed(&key, exportable.as_ref().map(|(service, _)| service));

            let local = match exportable {
                Some((service, lean)) => index.local.set_slice(&key, service, lean.without_names()),
                None => index.local.remove_slice(&key),
            };

            Touched {
                local,
                observed,
                gateways,
                problems: false,
            }
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        let gateways = index.gateways.set_slice(key, None);
        let observed = remove_managed(index, key);
        index.slice_changed(key, None);

        Touched {
            local: index.local.remove_slice(key),
            observed,
            gateways,
            problems: false,
        }
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        index
            .local
            .slice_keys()
            .chain(index.observed.slices.keys().map(managed::object_key))
            .collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.local.slices() + index.observed.slices.len()
    }
}

fn remove_managed(index: &mut Index, key: &ObjectKey) -> bool {
    let slices = &mut index.observed.slices;
    !slices.is_empty()
        && managed::object_name(key).is_some_and(|name| slices.remove(&name).is_some())
}

impl LeanSlice {
    /// Converts to the type of Kubernetes, with a namespace and name.
    pub(in crate::source) fn to_slice(&self, key: Option<&ObjectKey>) -> EndpointSlice {
        let text = |text: &Option<Box<str>>| text.as_deref().map(str::to_owned);
        let ports = self.ports.iter().map(|port| EndpointPort {
            name: text(&port.name),
            protocol: text(&port.protocol),
            port: port.port,
            app_protocol: text(&port.app_protocol),
        });

        let endpoints = self.endpoints.iter().map(|endpoint| Endpoint {
            addresses: endpoint
                .addresses
                .iter()
                .map(|address| address.clone().into_string())
                .collect(),
            conditions: Some(endpoint.conditions)
                .filter(|conditions| *conditions != LeanConditions::default())
                .map(
                    |LeanConditions {
                         ready,
                         serving,
                         terminating,
                     }| EndpointConditions {
                        ready,
                        serving,
                        terminating,
                    },
                ),
            hints: endpoint.hints.as_deref().cloned(),
            hostname: text(&endpoint.hostname),
            zone: text(&endpoint.zone),
            target_ref: text(&endpoint.target_ref.uid).map(|uid| ObjectReference {
                uid: Some(uid),
                ..ObjectReference::default()
            }),
            ..Endpoint::default()
        });

        EndpointSlice {
            metadata: ObjectMeta {
                namespace: key.map(|key| key.namespace.as_ref().to_owned()),
                name: key.map(|key| key.name.as_ref().to_owned()),
                ..ObjectMeta::default()
            },
            address_type: self.address_type.clone().into_string(),
            endpoints: Some(endpoints.collect()),
            ports: Some(ports.collect()),
        }
    }

    /// The reverse of [`to_slice`](Self::to_slice).
    pub(in crate::source) fn from_slice(slice: &EndpointSlice) -> Self {
        let text = |text: &Option<String>| text.as_deref().map(Box::from);
        let ports = slice.ports.iter().flatten().map(|port| LeanPort {
            name: text(&port.name),
            protocol: text(&port.protocol),
            port: port.port,
            app_protocol: text(&port.app_protocol),
        });

        let endpoints = slice
            .endpoints
            .iter()
            .flatten()
            .map(|endpoint| LeanEndpoint {
                addresses: endpoint
                    .addresses
                    .iter()
                    .map(|address| address.as_str().into())
                    .collect(),
                conditions: endpoint
                    .conditions
                    .clone()
                    .map(
                        |EndpointConditions {
                             ready,
                             serving,
                             terminating,
                         }| LeanConditions {
                            ready,
                            serving,
                            terminating,
                        },
                    )
                    .unwrap_or_default(),
                hints: endpoint.hints.clone().map(Box::new),
                hostname: text(&endpoint.hostname),
                zone: text(&endpoint.zone),
                target_ref: LeanReference {
                    uid: endpoint.target_ref.as_ref().and_then(|pod| text(&pod.uid)),
                    name: None,
                },
                node_name: None,
            });

        Self {
            address_type: slice.address_type.as_str().into(),
            ports: ports.collect(),
            endpoints: endpoints.collect(),
        }
    }

    /// Drops the names of the nodes and pods.
    pub(in crate::source) fn without_names(mut self) -> Self {
        for endpoint in &mut self.endpoints {
            endpoint.node_name = None;
            endpoint.target_ref.name = None;
        }
        self
    }
}
