//! Watches the addresses from which the pods and nodes of the cluster connect.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::time::{Duration, Instant};

use agent_translate::cluster::workload_name;
use federation_kit::backoff::Backoff;
use federation_model::edge::WorkloadId;
use futures::TryStreamExt;
use futures::future::select_all;
use ipnet::IpNet;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher::{self, Event};
use kube::{Client, ResourceExt};
use serde_json::Value;
use tokio::sync::watch;

/// No router forwards these sources. Some CNIs masquerade a node as a link-local address.
const ALWAYS_LOCAL: &str = "127.0.0.0/8 ::1 169.254.0.0/16 fe80::/10";
/// The duration of a watch request, in seconds. kube replaces a watch that is silent for five more.
const WATCH_SECONDS: u32 = 25;
/// Small, because a page is parsed as a whole.
const PAGE_OBJECTS: u32 = 100;
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// How often the agent looks for a CRD that is not installed.
const ABSENT_DELAY: Duration = Duration::from_secs(300);

/// Where the objects of a kind have addresses.
struct Kind {
    group: &'static str,
    version: &'static str,
    name: &'static str,
    /// JSON pointers.
    fields: &'static [&'static str],
    /// The annotations of CNIs.
    annotations: &'static [&'static str],
}

const POD: Kind = Kind {
    group: "",
    version: "v1",
    name: "Pod",
    fields: &["/status/podIPs"],
    // They exist before the first container starts.
    annotations: &["cni.projectcalico.org/podIPs", "vpc.amazonaws.com/pod-ips"],
};
const NODE: Kind = Kind {
    group: "",
    version: "v1",
    name: "Node",
    fields: &["/status/addresses", "/spec/podCIDRs"],
    annotations: &[
        "projectcalico.org/IPv4Address",
        "projectcalico.org/IPv6Address",
        "projectcalico.org/IPv4IPIPTunnelAddr",
        "projectcalico.org/IPv4VXLANTunnelAddr",
        "projectcalico.org/IPv6VXLANTunnelAddr",
        "projectcalico.org/IPv4WireguardInterfaceAddr",
        "projectcalico.org/IPv6WireguardInterfaceAddr",
        "k8s.ovn.org/node-subnets",
        "k8s.ovn.org/node-join-subnets",
        "k8s.ovn.org/node-gateway-router-lrp-ifaddr",
        "k8s.ovn.org/node-gateway-router-lrp-ifaddrs",
    ],
};
const CILIUM_NODE: Kind = Kind {
    group: "cilium.io",
    version: "v2",
    name: "CiliumNode",
    fields: &["/spec/addresses", "/spec/ingress", "/spec/ipam/podCIDRs"],
    annotations: &[],
};
const KINDS: [&Kind; 3] = [&POD, &NODE, &CILIUM_NODE];

/// By UID.
type Objects = BTreeMap<String, Addresses>;

/// The addresses of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Addresses {
    ranges: Vec<IpNet>,
    /// Only of a pod with its own addresses.
    workload: Option<WorkloadId>,
    /// A new pod can get the address of a pod whose deletion is not complete.
    is_terminating: bool,
}

/// The objects of the kinds whose watch works.
#[derive(Debug, Default)]
pub struct AddressIndex(BTreeMap<&'static str, Objects>);

impl AddressIndex {
    /// All ranges, without host bits. `None` unless all watches work.
    pub fn ranges(&self) -> Option<BTreeSet<IpNet>> {
        if self.0.len() < KINDS.len() {
            return None;
        }

        let listed = self.0.values().flat_map(Objects::values);
        let listed = listed.flat_map(|object| &object.ranges).copied();
        Some(listed.chain(ranges_in(ALWAYS_LOCAL)).collect())
    }

    /// The workload at each address of a pod. Its cluster is not set.
    pub fn workloads(&self) -> BTreeMap<IpAddr, WorkloadId> {
        let mut workloads = BTreeMap::new();
        for pod in self.0.get(POD.name).into_iter().flat_map(Objects::values) {
            let Some(workload) = &pod.workload else {
                continue;
            };

            for address in pod.ranges.iter().map(IpNet::addr) {
                if !(pod.is_terminating && workloads.contains_key(&address)) {
                    workloads.insert(address, workload.clone());
                }
            }
        }
        workloads
    }
}

/// Keeps `index` current.
pub async fn run(client: Client, index: watch::Sender<AddressIndex>) -> Infallible {
    select_all(KINDS.map(|kind| Box::pin(keep_current(&client, kind, &index))))
        .await
        .0
}

async fn keep_current(
    client: &Client,
    kind: &Kind,
    index: &watch::Sender<AddressIndex>,
) -> Infallible {
    let mut backoff = Backoff::new(Duration::from_millis(200), MAX_RETRY_DELAY);
    loop {
        let began = Instant::now();
        // kube does not say when a failed watch works again, so each failure leads to a new list.
        match follow(client, kind, index).await {
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status)))
                if status.code == 404 && !kind.group.is_empty() =>
            {
                index.send_if_modified(|index| index.0.insert(kind.name, Objects::new()).is_none());
                tokio::time::sleep(ABSENT_DELAY).await;
                continue;
            }
            Err(error) => {
                tracing::warn!(kind = kind.name, %error, "cannot watch the addresses that may use imports, retrying")
            }
            Ok(()) => {}
        }

        index.send_if_modified(|index| index.0.remove(kind.name).is_some());
        if began.elapsed() > MAX_RETRY_DELAY {
            backoff.reset();
        }
        backoff.wait().await;
    }
}

async fn follow(
    client: &Client,
    kind: &Kind,
    index: &watch::Sender<AddressIndex>,
) -> watcher::Result<()> {
    let resource =
        ApiResource::from_gvk(&GroupVersionKind::gvk(kind.group, kind.version, kind.name));
    let api = Api::<DynamicObject>::all_with(client.clone(), &resource);
    let options = watcher::Config::default()
        .timeout(WATCH_SECONDS)
        .page_size(PAGE_OBJECTS);
    let mut events = pin!(watcher::watcher(api, options));

    let uid = |object: &DynamicObject| object.uid().unwrap_or_default();
    let mut listed = Objects::new();
    while let Some(event) = events.try_next().await? {
        index.send_if_modified(|AddressIndex(kinds)| match event {
            Event::Init => {
                listed.clear();
                false
            }
            Event::InitApply(object) => {
                listed.insert(uid(&object), kind.addresses(&object));
                false
            }
            Event::InitDone => {
                kinds.insert(kind.name, std::mem::take(&mut listed));
                true
            }
            Event::Apply(object) => {
                let addresses = kind.addresses(&object);
                kinds
                    .entry(kind.name)
                    .or_default()
                    .insert(uid(&object), addresses.clone())
                    != Some(addresses)
            }
            Event::Delete(object) => kinds
                .entry(kind.name)
                .or_default()
                .remove(&uid(&object))
                .is_some(),
        });
    }
    Ok(())
}

impl Kind {
    fn addresses(&self, object: &DynamicObject) -> Addresses {
        let uses_host_network = object.data.pointer("/spec/hostNetwork") == Some(&true.into());
        let has_workload = self.name == POD.name && !uses_host_network;

        Addresses {
            ranges: self.ranges(object),
            workload: has_workload.then(|| workload(object)),
            is_terminating: object.metadata.deletion_timestamp.is_some(),
        }
    }

    fn ranges(&self, object: &DynamicObject) -> Vec<IpNet> {
        // The address of a finished pod can belong to another machine by now.
        if matches!(
            object.data.pointer("/status/phase").and_then(Value::as_str),
            Some("Succeeded" | "Failed")
        ) {
            return Vec::new();
        }

        let mut ranges = Vec::new();
        for field in self
            .fields
            .iter()
            .filter_map(|pointer| object.data.pointer(pointer))
        {
            ranges.extend(ranges_in(&field.to_string()));
        }

        let annotations = self
            .annotations
            .iter()
            .filter_map(|key| object.annotations().get(*key));
        let annotated = annotations.flat_map(|text| ranges_in(text));
        if self.name != POD.name {
            ranges.extend(annotated);
        } else if ranges.is_empty() {
            // The author of a pod can write them. That gains no more than a proxy in the pod would,
            // with one address of each family.
            ranges.extend(annotated.map(|range| IpNet::from(range.addr())).take(2));
        }
        ranges
    }
}

/// Pods without a controller share the prefix of their generated names.
fn workload(pod: &DynamicObject) -> WorkloadId {
    let mut owners = pod.owner_references().iter();
    let name = match owners.find(|owner| owner.controller == Some(true)) {
        Some(owner) => workload_name(&owner.kind, &owner.name, pod.labels()),
        None => {
            let prefix = pod.metadata.generate_name.as_deref();
            let name = prefix.or(pod.metadata.name.as_deref());
            name.unwrap_or_default().trim_end_matches('-')
        }
    };

    WorkloadId::new(None, &pod.namespace().unwrap_or_default(), name)
}

/// The addresses and ranges in a list or in JSON. The address of an interface, such as
/// `10.0.0.5/16`, does not include its subnet.
fn ranges_in(text: &str) -> impl Iterator<Item = IpNet> {
    text.split(['"', ',', ' '])
        .filter_map(|word| match word.parse::<IpNet>() {
            Ok(range) if range == range.trunc() => Some(range),
            Ok(interface) => Some(interface.addr().into()),
            Err(_) => word.parse::<IpAddr>().ok().map(IpNet::from),
        })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_name_only_their_own_addresses() {
        let annotated = |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
        let pod = |phase: &str| json!({"metadata": {}, "status": {"phase": phase, "podIPs": [{"ip": "10.1.0.2"}, {"ip": "fd00::2"}]}});
        let cilium =
            json!({"addresses": [{"ip": "10.0.0.5"}], "ipam": {"podCIDRs": ["10.1.0.0/24"]}});

        for (kind, object, expected) in [
            (POD, pod("Pending"), "[10.1.0.2/32, fd00::2/128]"),
            (POD, pod("Succeeded"), "[]"),
            (
                POD,
                annotated("cni.projectcalico.org/podIPs", "10.0.0.0/8"),
                "[10.0.0.0/32]",
            ),
            (
                NODE,
                annotated("projectcalico.org/IPv4Address", "10.0.0.5/16"),
                "[10.0.0.5/32]",
            ),
            (
                NODE,
                annotated(
                    "k8s.ovn.org/node-subnets",
                    r#"{"default":["10.128.0.0/23"]}"#,
                ),
                "[10.128.0.0/23]",
            ),
            (NODE, annotated("other", "10.0.0.5"), "[]"),
            (
                CILIUM_NODE,
                json!({"metadata": {}, "spec": cilium}),
                "[10.0.0.5/32, 10.1.0.0/24]",
            ),
        ] {
            assert_eq!(
                format!(
                    "{:?}",
                    kind.ranges(&serde_json::from_value(object).unwrap())
                ),
                expected
            );
        }
    }
}
