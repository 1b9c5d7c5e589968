use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::path::Path;

use agent_data_plane::ServicePortId;
use agent_exports::ClusterFacts;
use agent_imports::VipView;
use agent_kubernetes::source::LocalGateways;
use agent_mcs::{CatalogBuilder, EgressPorts, Freshness, Input, ObservedObjects, PortRange};
use federation_model::cluster::Lease;
use federation_model::named_gateway::OwnGateways;
use federation_model::{Cluster, Gateway, IpFamily, NamedGateway, UnixMillis, testing};
use prometheus_client::registry::Registry;

use super::*;
use crate::metrics::kubernetes::KubernetesMetrics;

struct Fixture {
    planner: KubernetesPlanner,
    gateways: watch::Sender<Arc<LocalGateways>>,
    observed: watch::Sender<Arc<ObservedObjects>>,
    controller_input: watch::Receiver<Arc<Input>>,
    plan_config: Arc<PlanConfig>,
}

fn fixture() -> Fixture {
    let (gateways, gateways_seen) = watch::channel(Arc::default());
    let (observed, observed_seen) = watch::channel(Arc::default());

    let plan_config = Arc::new(PlanConfig {
        cluster: "east".parse().unwrap(),
        trust_domain: "east.lab".parse().unwrap(),
        bundle: None,
        vip_view: VipView::unmapped(),
        listen_ports: Some(Arc::default()),
        namespaces: None,
        pod_access: Default::default(),
        paths: agent_imports::LocalPaths::default(),
    });

    let (controller_input, controller_input_seen) = watch::channel(Arc::new(Input {
        plan: Arc::clone(&plan_config),
        clusterset: "lab".parse().unwrap(),
        families: vec![IpFamily::IPv4],
        catalog: Arc::default(),
        publish_states: Arc::default(),
        gateways: BTreeSet::new(),
        listen_ports: Arc::default(),
        direct: Arc::default(),
        remote: Arc::default(),
        creatable_namespaces: Arc::default(),
    }));

    let outputs = KubernetesOutputs {
        controller_input,
        save_ports: watch::Sender::new(None),
        ports_problem: watch::Sender::new(None),
        policy_paths: watch::Sender::default(),
    };

    let planner = KubernetesPlanner {
        writes_imports: true,
        clusterset: "lab".parse().unwrap(),
        families: vec![IpFamily::IPv4],
        gateways: gateways_seen,
        observed: observed_seen,
        publish_states: watch::channel(Arc::default()).1,
        view_confirmed: watch::channel(true).1,
        ports: EgressPorts::new(PortRange::default()),
        ports_known: false,
        imported_ports: ImportedPorts::default(),
        follows_ports: false,
        last_saved: None,
        gateways_known: false,
        objects_complete: false,
        prefers_zones: false,
        pod_access: PodAccessTracker::new(false),
        direct: Arc::default(),
        remote: Arc::default(),
        creatable_namespaces: Arc::default(),
        catalogs: CatalogBuilder::default(),
        outputs,
        metrics: KubernetesMetrics::register(&mut Registry::default()),
    };

    Fixture {
        planner,
        gateways,
        observed,
        controller_input: controller_input_seen,
        plan_config,
    }
}

fn config(more: &str) -> Config {
    let text = format!(
        "cluster = 'east'\nclusterset = 'lab'\ndata_dir = 'd'\njoin.servers = ['127.0.0.1:1']\n{more}\n[source.kubernetes]\n"
    );
    Config::parse(Path::new("agent.toml"), &text).unwrap()
}

fn gateway(address: &str) -> Gateway {
    Gateway {
        address: address.parse().unwrap(),
        zone: None,
        weight: 1,
    }
}

fn no_hosts() -> GatewayHosts {
    GatewayHosts::load("absent.json".into()).0
}

fn local_gateways(external: &[&str]) -> Arc<LocalGateways> {
    let external: Vec<Gateway> = external.iter().map(|address| gateway(address)).collect();
    let ready = external
        .iter()
        .map(|gateway| gateway.address.ip())
        .collect();

    Arc::new(LocalGateways {
        ready,
        external,
        ..LocalGateways::default()
    })
}

fn all_objects_listed() -> Arc<ObservedObjects> {
    Arc::new(ObservedObjects {
        complete: true,
        ..ObservedObjects::default()
    })
}

/// The view of the last run, in which this cluster has a gateway.
fn view_with_gateway(address: &str) -> FederationView {
    let cluster = Cluster {
        gateways: vec![gateway(address)],
        lease: Lease::Expired { at: UnixMillis(1) },
        ..testing::cluster("east")
    };
    let mut view = FederationView::default();
    view.clusters.insert(cluster.id.clone(), cluster);
    view
}

#[test]
fn gateways_of_last_run_remain_until_api_server_lists_gateways() {
    let mut fixture = fixture();
    let view = view_with_gateway("192.0.2.9:15443");
    let config = config("");
    let published = |fixture: &mut Fixture| {
        own_gateways(&config, Some(&mut fixture.planner), &no_hosts(), &view).addresses
    };

    assert_eq!(
        published(&mut fixture),
        [gateway("192.0.2.9:15443")],
        "nothing listed yet"
    );

    fixture
        .gateways
        .send_replace(local_gateways(&["192.0.2.1:15443"]));
    assert_eq!(published(&mut fixture), [gateway("192.0.2.1:15443")]);

    fixture.gateways.send_replace(local_gateways(&[]));
    assert_eq!(published(&mut fixture), []);
}

#[test]
fn configured_gateways_override_gateways_of_the_service() {
    let mut fixture = fixture();
    fixture
        .gateways
        .send_replace(local_gateways(&["192.0.2.1:15443"]));

    let config = config("gateways = [{ address = '198.51.100.7:15443' }]");
    let published = own_gateways(
        &config,
        Some(&mut fixture.planner),
        &no_hosts(),
        &FederationView::default(),
    );
    assert_eq!(published.addresses, [gateway("198.51.100.7:15443")]);
}

#[test]
fn controller_input_waits_for_all_objects_and_changes_only_when_needed() {
    let Fixture {
        mut planner,
        gateways,
        observed,
        mut controller_input,
        plan_config,
    } = fixture();

    let view = Arc::new(FederationView {
        revision: Revision(7),
        ..FederationView::default()
    });

    let local = Arc::new(LocalView::default());
    planner.update_controller(&plan_config, &view, &local, true);
    assert!(
        !controller_input.has_changed().unwrap(),
        "the gateways are not listed yet"
    );

    gateways.send_replace(local_gateways(&["192.0.2.1:15443"]));
    observed.send_replace(all_objects_listed());
    planner.update_controller(&plan_config, &view, &local, true);
    assert!(controller_input.has_changed().unwrap());
    assert_eq!(controller_input.borrow_and_update().gateways.len(), 1);

    planner.update_controller(&plan_config, &view, &local, true);
    assert!(!controller_input.has_changed().unwrap());
}

#[test]
fn controller_input_says_whether_the_view_is_cached() {
    let Fixture {
        mut planner,
        observed,
        mut controller_input,
        plan_config,
        ..
    } = fixture();

    let view = FederationView {
        revision: Revision(7),
        ..FederationView::default()
    };
    observed.send_replace(all_objects_listed());

    for (confirmed, freshness) in [(false, Freshness::Cached), (true, Freshness::Confirmed)] {
        planner.update_controller(&plan_config, &view, &LocalView::default(), confirmed);
        assert_eq!(
            controller_input.borrow_and_update().catalog.freshness,
            freshness
        );
    }
}

#[tokio::test]
async fn first_plan_waits_for_endpoint_slices_without_saved_ports() {
    let (_trigger, drain) = federation_kit::drain::channel();
    let mut fixture = fixture();
    assert!(futures::poll!(std::pin::pin!(fixture.planner.restore_ports(&drain))).is_pending());

    fixture.observed.send_replace(all_objects_listed());
    fixture.planner.restore_ports(&drain).await;

    let port = "demo/echo:80".parse().unwrap();
    let ports = fixture
        .planner
        .assign_ports(&importing(&port), &Default::default());
    assert!(ports.contains_key(&port));

    let again = fixture
        .planner
        .assign_ports(&importing(&port), &Default::default());
    assert!(Arc::ptr_eq(&ports, &again), "assigned ports are stable");
}

#[test]
fn restored_ports_are_kept_and_saved_once() {
    let mut fixture = fixture();
    let port: ServicePortId = "demo/echo:80".parse().unwrap();
    fixture
        .planner
        .ports
        .adopt([(port.clone(), NonZeroU16::new(16_870).unwrap())]);

    let mut saved = fixture.planner.outputs.save_ports.subscribe();
    let ports = fixture
        .planner
        .assign_ports(&importing(&port), &Default::default());
    assert_eq!(ports.get(&port).unwrap().get(), 16_870);
    assert!(saved.has_changed().unwrap());
    assert!(saved.borrow_and_update().is_some());

    fixture
        .planner
        .assign_ports(&importing(&port), &Default::default());
    assert!(!saved.has_changed().unwrap());
}

#[test]
fn unchanged_objects_keep_the_local_view() {
    let facts = ClusterFacts {
        cluster: "east".parse().unwrap(),
        trust_domain: "east.lab".parse().unwrap(),
        zone: None,
        pod_vips: false,
    };

    let mut local_views = LocalViewCache::new(facts);
    let source = || {
        Arc::new(SourceState {
            loaded: true,
            ..SourceState::default()
        })
    };

    let jwks = watch::channel(Arc::default()).1;
    let (mut mesh, _) = MeshPlanner::new(Default::default(), None, jwks);
    let view = FederationView::default();
    let first = local_views.get(&source(), &view, &mut mesh, UnixMillis(1));
    let second = local_views.get(&source(), &view, &mut mesh, UnixMillis(2));
    assert!(Arc::ptr_eq(&first, &second));
}

#[tokio::test]
async fn host_names_of_gateways_are_resolved() {
    let mut fixture = fixture();
    let named = |host: &str| NamedGateway::new(testing::parse(host), testing::parse("443"));
    let gateways = LocalGateways {
        named: vec![named("localhost")],
        ..LocalGateways::default()
    };
    fixture.gateways.send_replace(Arc::new(gateways));

    let directory = tempfile::tempdir().unwrap();
    let (mut hosts, resolver) = GatewayHosts::load(directory.path().join("hosts.json"));
    let (_drain, watcher) = federation_kit::drain::channel();
    let config = config("");
    let view = FederationView::default();
    let unresolved = own_gateways(&config, Some(&mut fixture.planner), &hosts, &view);

    assert_eq!(
        unresolved,
        OwnGateways {
            addresses: Vec::new(),
            named: vec![named("localhost")]
        }
    );

    let task = tokio::spawn(resolver.run(watcher));
    hosts.changed().await.unwrap();
    let found = own_gateways(&config, Some(&mut fixture.planner), &hosts, &view).addresses;
    assert!(found.contains(&gateway("127.0.0.1:443")), "{found:?}");

    task.abort();
}

fn importing(port: &ServicePortId) -> agent_ir::Clusterset {
    let mut clusterset = agent_testkit::clusterset::config([]);
    let import =
        agent_testkit::clusterset::egress("240.240.0.1", federation_model::AppProtocol::Tcp, []);
    clusterset.imports.insert(port.clone(), import);
    clusterset
}
