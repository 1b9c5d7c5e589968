//! The pure steps of the agent in `east`, with a federation that has accepted the exports of `east`
//! and `west`.

use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_exports::listing::EndpointLister;
use agent_exports::{ClusterFacts, LocalView, derive_local_view};
use agent_imports::policy::effective_policies;
use agent_imports::{DesiredState, FailoverContext, ImportPlanner, PlanConfig, VipView};

use agent_policy::telemetry::Provider;
use agent_policy::{Authorizer, AuthorizerProtocol, Semantics};
use agent_testkit::resources::{Resources, settings};

use agent_translate::{ExportInput, MeshSettings, Translation, Translator};
use agent_view::{EffectiveView, Learned};
use federation_model::bundle::CaCertificate;
use federation_model::capacity::ClientLoad;
use federation_model::testing::{self, parse};
use federation_model::{
    Bundle, Cluster, FailoverInputs, FederationView, IpFamily, Rate, Revision, Revoked, SpiffeId,
    UnixMillis, VipRanges,
};
use federation_testkit::ca::trust_domain;
use serde::Deserialize;
use serde_json::Value;

use super::source::Source;

/// The document `kind: Settings` of a case: inputs that are not Kubernetes resources.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    kind: String,
    outbound: OutboundTrafficPolicy,
    cluster_local_failover: bool,
    /// The Service of the provider `authorizer`.
    authorizer: Option<ServicePortId>,
    revoked: Vec<SpiffeId>,
    omits_endpoint_lists: bool,
    /// The calls per second of the clients in `east` to `demo/web`.
    demand: u32,
}

impl Settings {
    fn find(resources: &[Value]) -> Self {
        let found = resources
            .iter()
            .rfind(|resource| resource["kind"] == "Settings");
        found
            .map(|settings| Self::deserialize(settings).unwrap())
            .unwrap_or_default()
    }
}

pub(super) struct Agent {
    pub(super) settings: MeshSettings,
    /// The CA certificates of each trust domain. Snapshots have none, because keys are random.
    pub(super) authorities: Vec<CaCertificate>,
    planner: ImportPlanner,
    translator: Translator,
    lister: EndpointLister,
    source: Source,
}

#[derive(Debug, PartialEq)]
pub(super) struct Results {
    pub(super) exports: LocalView,
    pub(super) desired: DesiredState,
    pub(super) translation: Translation,
}

impl Agent {
    pub(super) fn new(resources: &[Value], semantics: Semantics) -> Self {
        let Settings {
            outbound,
            cluster_local_failover,
            authorizer,
            ..
        } = Settings::find(resources);

        let mut settings = MeshSettings {
            semantics,
            outbound,
            cluster_local_failover,
            ..settings()
        };

        settings.envoy_filter_namespaces.insert("demo".to_owned());
        Arc::make_mut(&mut settings.telemetry)
            .by_name
            .insert("zipkin".to_owned(), Provider::Zipkin(parse("demo/db:9187")));

        if let Some(service) = authorizer {
            let protocol = AuthorizerProtocol::Grpc;
            let timeout = Duration::from_secs(1);
            let authorizer = Authorizer::new(service, protocol, timeout);
            settings.authorizers = Arc::new([("authorizer".to_owned(), authorizer)].into());
        }

        let translator = Translator::new(settings.clone());
        Self {
            settings,
            authorities: Vec::new(),
            planner: ImportPlanner::default(),
            translator,
            lister: EndpointLister::default(),
            source: Source::new(),
        }
    }

    pub(super) fn apply(&mut self, resources: &[Value]) -> Results {
        let settings = Settings::find(resources);
        let mut view = self.empty_federation(&settings);
        let west = Self::new(&[], Semantics::Isthmus)
            .exports("west", &Source::new().decode(resources, "west"));
        accept(&mut view, &west, &settings);

        let mut east = self.source.decode(resources, "east");
        east.shared_policies = agent_translate::security::shared::shared_policies(
            &view,
            &parse("east"),
            &east.objects,
            Some(&east.mesh),
        );
        let exports = self.exports("east", &east);
        accept(&mut view, &exports, &settings);
        let exports = assign_roles(exports, &view);

        let config = PlanConfig {
            cluster: parse("east"),
            trust_domain: trust_domain("east"),
            bundle: None,
            vip_view: VipView::new(&[IpFamily::IPv4], &[]).unwrap(),
            listen_ports: None,
            namespaces: None,
            pod_access: Default::default(),
            paths: agent_imports::LocalPaths::default(),
        };
        let inputs = FailoverInputs {
            policies: effective_policies(&east.objects.policies),
            ..Default::default()
        };
        let load = ClientLoad {
            demand: Rate::per_second(settings.demand),
            ..ClientLoad::default()
        };
        let loads = Arc::new([(parse("demo/web"), load)].into());
        let failover = FailoverContext {
            inputs: inputs.into(),
            loads,
            ..FailoverContext::default()
        };
        let desired = self.planner.plan(&view, &exports, &config, &failover);
        self.translator.adopt_routes(&view, &config.cluster);
        let translation = east.translate(&mut self.translator, desired.clusterset.clone());
        Results {
            exports,
            desired,
            translation,
        }
    }

    fn exports(&mut self, cluster: &str, resources: &Resources) -> LocalView {
        let facts = ClusterFacts {
            cluster: parse(cluster),
            trust_domain: trust_domain(cluster),
            zone: None,
            pod_vips: true,
        };

        let mut local = derive_local_view(&resources.objects, &facts);
        let input = ExportInput {
            facts: &facts,
            objects: &resources.objects,
            mesh: Some(&resources.mesh.clone().into()),
            shared_policies: &resources.shared_policies,
        };

        self.translator
            .complete_exports(&mut local, &mut self.lister, input);
        local
    }

    fn empty_federation(&self, settings: &Settings) -> FederationView {
        let mut view = FederationView {
            revision: Revision(1),
            ..FederationView::default()
        };

        for (name, region, gateway) in [
            ("east", "europe", "192.0.2.1:15443"),
            ("west", "america", "192.0.2.2:15443"),
        ] {
            let region = Some(parse(region));
            let gateways = vec![testing::gateway(gateway)];
            view.clusters.insert(
                parse(name),
                Cluster {
                    region,
                    gateways,
                    ..testing::cluster(name)
                },
            );

            let mut bundle = Bundle::new(trust_domain(name), self.authorities.clone(), 1, 60);
            let revoked = settings
                .revoked
                .iter()
                .filter(|id| *id.trust_domain() == trust_domain(name));
            bundle.revoked = revoked.cloned().map(Revoked::Identity).collect();
            view.bundles.insert(trust_domain(name), bundle);
        }

        view
    }
}

/// Decides which exports of `east` are active, and which are standbys.
fn assign_roles(exports: LocalView, catalog: &FederationView) -> LocalView {
    let catalog = Arc::new(catalog.clone());
    let mut view = EffectiveView::new(parse("east"), parse("lab"), &catalog, Learned::default());

    Arc::unwrap_or_clone(view.with_claims(&exports.into(), UnixMillis(0)))
}

/// Adds exports to the federation. `demo/web` comes first, so that it has the same VIP in all
/// cases.
fn accept(view: &mut FederationView, exports: &LocalView, settings: &Settings) {
    for id in [&parse("demo/web")]
        .into_iter()
        .chain(exports.exports.keys())
    {
        let next = VipRanges::DEFAULT
            .nth(view.vips.len().try_into().unwrap())
            .unwrap();
        view.vips.get_or_insert_with(id, || next);
    }

    for (id, own) in &exports.exports {
        let mut export = own.export.as_ref().clone();
        if settings.omits_endpoint_lists {
            export.endpoint_list = None;
        }
        Arc::make_mut(view.exports.get_or_insert_with(id, Arc::default))
            .insert(export.cluster.clone(), export.into());
    }
}
