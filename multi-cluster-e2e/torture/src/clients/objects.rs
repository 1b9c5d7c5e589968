//! The exports of one cluster, each marked with the write that created it.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_client::Publication;
use federation_model::command::Registration;
use federation_model::export::{Export, ExportScope};
use federation_model::testing;
use federation_model::{ClusterId, InstanceId, ServiceId, TrustDomain};
use multi_cluster_e2e_history::WriteId;
use tokio::sync::watch;

/// The annotation that contains the number of the write.
const WRITE_ANNOTATION: &str = "torture.isthmus/write";

/// The desired exports of one cluster. They remain when its agent is replaced.
#[derive(Debug)]
pub struct Objects {
    /// The cluster id.
    pub cluster: ClusterId,
    desired: watch::Sender<Arc<Publication>>,
}

impl Objects {
    /// Creates a cluster without exports.
    ///
    /// # Errors
    /// If the cluster's trust domain or instance id is invalid.
    pub fn new(
        cluster: ClusterId,
        clusterset: &TrustDomain,
        number: usize,
    ) -> anyhow::Result<Self> {
        let instance: InstanceId = format!("{number:032x}").parse()?;
        let registration = Registration {
            instance,
            network: "net".parse()?,
            region: None,
            zone: None,
            trust_domain: format!("{cluster}.{clusterset}").parse()?,
            gateways: Vec::new(),
            named_gateways: Vec::new(),
            connectivity: None,
            ingress_hosts: Default::default(),
            claims: Default::default(),
            provisional_vips: Default::default(),
            cluster: cluster.clone(),
        };

        let desired = Publication {
            registration,
            bundle: None,
            exports: BTreeMap::new(),
        };

        Ok(Self {
            cluster,
            desired: watch::Sender::new(Arc::new(desired)),
        })
    }

    /// The desired exports, for an agent.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Publication>> {
        self.desired.subscribe()
    }

    /// Exports a service, or changes its export.
    pub fn put(&self, service: &ServiceId, write: WriteId, scope: ExportScope) {
        let export = Arc::new(export(&self.cluster, service, write, scope));
        self.change(|exports| exports.insert(service.clone(), export));
    }

    /// Removes an export.
    pub fn remove(&self, service: &ServiceId) {
        self.change(|exports| exports.remove(service));
    }

    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<ServiceId, Arc<Export>>) -> T) {
        self.desired.send_modify(|desired| {
            let mut next = (**desired).clone();
            change(&mut next.exports);
            *desired = Arc::new(next);
        });
    }
}

/// The write that created an export.
pub fn write_of(export: &Export) -> Option<WriteId> {
    export
        .annotations
        .get(WRITE_ANNOTATION)?
        .parse()
        .ok()
        .map(WriteId)
}

fn export(cluster: &ClusterId, service: &ServiceId, write: WriteId, scope: ExportScope) -> Export {
    Export {
        service: service.clone(),
        annotations: [(WRITE_ANNOTATION.to_owned(), write.0.to_string())].into(),
        scope,
        ..testing::export(cluster.as_str(), "demo/echo")
    }
}
