//! Which sidecars get which resources. The agent's tests send requests through an Envoy.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{
    Client, Clients, EntryPort, ExternalHost, Resolution, Routing, ServiceEntry, Sidecar, Sidecars,
    WorkloadEntry,
};
use federation_model::data_plane::AppProtocol;
use federation_model::sidecars::OutboundTrafficPolicy;
use federation_model::{Namespace, testing};

use super::Scope;
use crate::build::{MeshBuilder, MeshConfig};

fn namespace(name: &str) -> Namespace {
    name.parse().unwrap()
}

/// A ServiceEntry for `api.example.com` in this namespace, with an endpoint of its own.
fn host(owner: &str, clients: Clients) -> Arc<ExternalHost> {
    let port = EntryPort {
        number: NonZeroU16::MIN,
        target: NonZeroU16::MIN,
        name: "http".to_owned(),
        app: AppProtocol::Http,
        tls: false,
    };
    let endpoint = WorkloadEntry {
        address: format!("{owner}.example.com"),
        ports: BTreeMap::new(),
        labels: BTreeMap::new(),
        weight: 1,
        service_account: None,
    };
    let host = "api.example.com".to_owned().try_into().unwrap();
    let entry = ServiceEntry {
        hosts: vec![],
        addresses: Vec::new(),
        ports: vec![port],
        resolution: Resolution::Dns,
        endpoints: vec![endpoint],
        selector: BTreeMap::new(),
        is_internal: false,
        names: Default::default(),
        clients,
        created: String::new(),
    };
    ExternalHost {
        host,
        namespace: namespace(owner),
        entry: entry.into(),
        workloads: Vec::new(),
        routes: Vec::new(),
        rule: None,
    }
    .into()
}

fn scope(builder: &mut MeshBuilder, client: &str) -> Option<Arc<Scope>> {
    builder.scope(Client { namespace: Some(&namespace(client)), labels: &BTreeMap::new() })
}

fn builder(config: MeshConfig) -> MeshBuilder {
    let mut builder = MeshBuilder::default();
    builder.build(&Arc::new(testing::gateway_config("east")), &Arc::new(config));
    builder
}

#[test]
fn clients_prefer_the_service_entry_of_their_namespace() {
    let own = |name: &str| Clients::In([namespace(name)].into());
    let hosts =
        vec![host("private", own("private")), host("shared", Clients::All), host("shop", own("shop"))];
    let id = hosts[0].host.id().unwrap();
    let routing = Routing { external: [(id, hosts)].into(), ..Routing::default() };
    let mut builder = builder(MeshConfig { routing: routing.into(), ..MeshConfig::default() });
    for (client, expected) in
        [("private", "private"), ("shop", "shop"), ("shared", "shared"), ("demo", "shared")]
    {
        let scope = scope(&mut builder, client).unwrap();
        let cluster = &scope.clusters["api.example.com:1"].body.value;
        assert!(String::from_utf8_lossy(cluster).contains(&format!("{expected}.example.com")), "{client}");
    }
    let [shared, demo] = ["shared", "demo"].map(|client| scope(&mut builder, client).unwrap());
    assert!(Arc::ptr_eq(&shared, &demo), "built once");
}

#[test]
fn only_concerned_sidecars_get_another_listener() {
    let sidecar =
        |outbound| Sidecar { selector: BTreeMap::new(), outbound, hosts: None, created: String::new() };
    let by_namespace = [
        (namespace("closed"), vec![sidecar(Some(OutboundTrafficPolicy::RegistryOnly))]),
        (namespace("open"), vec![sidecar(None)]),
    ];
    let sidecars =
        Sidecars { by_namespace: by_namespace.into(), root: agent_policy::RootNamespaces::default() };
    let private = host("private", Clients::In([namespace("private")].into()));
    let external = [(private.host.id().unwrap(), vec![private])].into();
    let routing = Routing { external, sidecars, ..Routing::default() };
    let mut builder = builder(MeshConfig { routing: routing.into(), ..MeshConfig::default() });
    for (client, expected) in [("closed", true), ("private", true), ("open", false), ("demo", false)] {
        assert_eq!(scope(&mut builder, client).is_some(), expected, "{client}");
    }
}
