//! The services, pods and providers that resources can name.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::Catalog;
use agent_objects::LocalObjects;
use agent_objects::source_state::Problem;
use agent_policy::telemetry::Providers;
use federation_model::{Namespace, ServiceId, TrustDomain};

use crate::backends::client_tls::SecretErrors;
use crate::catalog::catalog;
use crate::cluster::{EndpointFilter, MeshObjects, MeshPod};
use crate::routing::aliases::Aliases;
use crate::routing::hosts::RouteHosts;
use crate::routing::import_services::import_services;
use crate::routing::quota::Admission;
use crate::routing::routing;
use crate::{MeshSettings, Translation};

type Labels = Arc<BTreeMap<String, String>>;

/// What exists in a cluster. `None`: it is unknown, as in files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    pub(super) catalog: Arc<Catalog>,
    pub(super) aliases: Aliases,
    /// The labels of the ready endpoints of each Service; empty for those without a sidecar.
    pub(super) endpoints: BTreeMap<ServiceId, Vec<Labels>>,
    /// The namespaces and labels of pods with a sidecar, and of gateways. Unlike workloads, they
    /// outlast a rollout, so it starts no analysis.
    pub(super) pods: Option<BTreeSet<(Namespace, Labels)>>,
    /// The service accounts of these pods.
    pub(super) accounts: Option<BTreeSet<(Namespace, String)>>,
    /// The namespaces and labels of ambient pods.
    pub(super) ambient: BTreeSet<(Namespace, Labels)>,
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
    pub(super) ignored_endpoints: BTreeMap<ServiceId, IpAddr>,
}

impl Inventory {
    /// What the proxies know.
    pub fn new(
        Translation {
            ir,
            mesh,
            secret_errors,
            left_out,
            providers,
            ..
        }: &Translation,
    ) -> Self {
        let trust_domains = ir
            .trust()
            .cluster_domains
            .keys()
            .chain(ir.trust().bundles.keys());

        Self {
            aliases: Aliases::new(mesh, &ir.clusterset.imports, ir.cluster_domain()),
            secret_errors: secret_errors.clone(),
            left_out: left_out.clone(),
            trust_domains: Some(trust_domains.cloned().collect()),
            providers: Some(ir.policies.all.authorizers.keys().cloned().collect()),
            telemetry: Some(Arc::clone(providers)),
            ..Self::with_pods(Arc::clone(&ir.catalog), mesh)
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
        let imports = BTreeMap::new();
        let (resources, left_out) = Admission::default().admit(objects, &known, &imports, settings);
        let hosts = RouteHosts::new(&resources, &known, &imports, settings);

        let catalog = Arc::new(catalog(
            &known,
            &imports,
            import_services(objects),
            &routing(&resources, &hosts, settings),
            settings,
        ));

        let inventory = match mesh {
            Some(mesh) => {
                let filter =
                    EndpointFilter::new(mesh, [], &objects.reference_grants, &settings.root);
                Self::with_pods(catalog, &filter.filter_services())
            }
            None => Self {
                catalog,
                ..Self::default()
            },
        };

        Self {
            left_out,
            aliases: Aliases::new(&known, &imports, &settings.cluster_domain),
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

    fn with_pods(catalog: Arc<Catalog>, mesh: &MeshObjects) -> Self {
        let labels = mesh.pods.values().flat_map(|pod| {
            pod.addresses
                .iter()
                .map(|ip| (*ip, Arc::clone(&pod.labels)))
        });

        let labels: HashMap<IpAddr, Labels> = labels.collect();
        let endpoints = mesh.services.iter().map(|(id, service)| {
            let addresses: BTreeSet<IpAddr> = service
                .ports
                .iter()
                .flat_map(|port| &port.endpoints)
                .map(|endpoint| endpoint.ip())
                .collect();

            (
                id.clone(),
                addresses
                    .iter()
                    .map(|address| labels.get(address).cloned().unwrap_or_default())
                    .collect(),
            )
        });

        let pods = || mesh.pods.values().chain(mesh.gateway_pods());
        let selectable = |pod: &Arc<MeshPod>| (pod.namespace.clone(), Arc::clone(&pod.labels));

        Self {
            catalog,
            endpoints: endpoints.collect(),
            ignored_endpoints: mesh.ignored_endpoints.clone(),
            ambient: mesh.ambient.values().map(selectable).collect(),
            pods: Some(pods().map(selectable).collect()),
            accounts: Some(
                pods()
                    .map(|pod| (pod.namespace.clone(), pod.service_account.clone()))
                    .collect(),
            ),
            ..Self::default()
        }
    }

    /// Whether the catalog has all services, also imported ones.
    pub(super) fn is_complete(&self) -> bool {
        self.trust_domains.is_some()
    }
}
