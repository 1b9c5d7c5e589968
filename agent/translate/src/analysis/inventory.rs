//! The services, pods and providers that resources can name.

mod pods;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::memo::KeySet;
use agent_ir::{Catalog, Imports};
use agent_objects::LocalObjects;
use agent_objects::source_state::Problem;
use agent_policy::telemetry::Providers;
use federation_model::{Namespace, ServiceId, SharedMap, TrustDomain};

use super::{blocked_failovers, datagrams};
use crate::backends::client_tls::SecretErrors;
use crate::catalog::catalog;
use crate::cluster::{EndpointFilter, MeshObjects};
use crate::outline::OutlineBuilder;
use crate::routing::aliases::Aliases;
use crate::routing::hosts::RouteHosts;
use crate::routing::import_services::import_services;
use crate::routing::quota::Admission;
use crate::routing::routing;
use crate::{MeshSettings, Translation};

pub use self::pods::PodInventory;

type Labels = Arc<BTreeMap<String, String>>;

/// What exists in a cluster. `None`: it is unknown, as in files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    pub(super) catalog: Arc<Catalog>,
    pub(super) aliases: Aliases,
    /// The labels of the ready endpoints of each Service; empty for those without a sidecar.
    pub(super) endpoints: SharedMap<ServiceId, BTreeSet<Labels>>,
    /// The namespaces and labels of pods with a sidecar, and of gateways. Unlike workloads, they
    /// outlast a rollout, so it starts no analysis.
    pub(super) pods: Option<Arc<BTreeSet<(Namespace, Labels)>>>,
    /// The service accounts of these pods.
    pub(super) accounts: Option<Arc<BTreeSet<(Namespace, String)>>>,
    /// The namespaces and labels of ambient pods.
    pub(super) ambient: KeySet<(Namespace, Labels)>,
    /// The trust domains of the clusterset, and federated ones.
    pub(super) trust_domains: Option<BTreeSet<TrustDomain>>,
    /// The providers of `CUSTOM` policies.
    pub(super) providers: Option<BTreeSet<String>>,
    /// Those of Telemetries.
    pub(super) telemetry: Option<Arc<Providers>>,
    /// Why the Secrets of DestinationRules cannot be used.
    pub(super) secret_errors: SecretErrors,
    /// The resources and the parts of ServiceEntries that proxies do not get.
    pub(super) left_out: Vec<Problem>,
    /// See [`MeshObjects::ignored_endpoints`].
    pub(super) ignored_endpoints: SharedMap<ServiceId, IpAddr>,
    pub(super) open_udp_ports: datagrams::OpenPorts,
    pub(super) blocked_failovers: blocked_failovers::Services,
}

impl Inventory {
    /// What the proxies know.
    pub fn new(translation: &Translation) -> Self {
        Self::with_cache(translation, &mut PodInventory::default())
    }

    /// The same for successive translations.
    pub fn with_cache(translation: &Translation, pods: &mut PodInventory) -> Self {
        let Translation {
            ir,
            mesh,
            hosts,
            secret_errors,
            left_out,
            providers,
            ..
        } = translation;
        let trust_domains = ir
            .trust()
            .cluster_domains
            .keys()
            .chain(ir.trust().bundles.keys());

        Self {
            aliases: hosts.aliases.clone(),
            secret_errors: secret_errors.clone(),
            left_out: left_out.clone(),
            open_udp_ports: datagrams::open_ports(ir, mesh),
            blocked_failovers: blocked_failovers::find(ir),
            trust_domains: Some(trust_domains.cloned().collect()),
            providers: Some(ir.policies.all.authorizers.keys().cloned().collect()),
            telemetry: Some(Arc::clone(providers)),
            ..pods.update(Arc::clone(&ir.catalog), mesh)
        }
    }

    /// A cluster whose imports are unknown. Without `mesh`, only the Services among the resources
    /// are known.
    pub fn without_federation(
        objects: &LocalObjects,
        mesh: Option<&MeshObjects>,
        settings: &MeshSettings,
    ) -> Self {
        let known = mesh.map_or_else(
            || Cow::Owned(MeshObjects::from_files(objects)),
            Cow::Borrowed,
        );
        let imports = Imports::new();
        let mut admission = Admission::default();
        for id in known.services.keys() {
            admission.update_sizes(id, &known, &imports);
        }

        let outline = OutlineBuilder::default().update(objects, &known, &imports);
        let admitted = admission.admit(objects, &outline, settings);
        let resources = &admitted.objects;
        let hosts = RouteHosts::new(resources, &known, &imports, settings);
        let catalog = Arc::new(catalog(
            &known,
            &imports,
            import_services(objects),
            &routing(resources, &hosts, settings),
            settings,
        ));

        let inventory = match mesh {
            Some(mesh) => {
                let mut filter = EndpointFilter::new(settings.root.clone());
                let mesh = filter.update(mesh, &SharedMap::new(), &objects.reference_grants);
                PodInventory::default().update(catalog, &mesh)
            }
            None => Self {
                catalog,
                ..Self::default()
            },
        };

        Self {
            left_out: admitted.findings.clone(),
            aliases: hosts.aliases,
            ..inventory
        }
    }

    /// For files, which declare no pods.
    #[must_use]
    pub fn without_pods(self) -> Self {
        Self {
            pods: None,
            accounts: None,
            ..self
        }
    }

    /// Whether the catalog has all services, also imported ones.
    pub(super) fn is_complete(&self) -> bool {
        self.trust_domains.is_some()
    }
}
