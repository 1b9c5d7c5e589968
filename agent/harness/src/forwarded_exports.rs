//! The server names that a pod accepts from the address of a local east-west gateway.

use std::sync::Arc;

use agent_data_plane::{ClusterTag, ExportedPort};
use agent_ir::Clusterset;
use agent_testkit::clusterset::{exported_route, port};
use agent_testkit::resources::pod;
use federation_model::ExportScope;
use federation_model::testing::parse;
use federation_testkit::certificate_table::Credentials;
use serde_json::{Value, json};

use crate::certificates::trusted_table;

/// Adds exports without endpoints, and returns the credentials of a client in west.
pub fn export_to_west(clusterset: &mut Clusterset) -> Credentials {
    let table = trusted_table(clusterset);
    let domains = &mut Arc::make_mut(&mut clusterset.trust).cluster_domains;
    domains.insert(parse("west.lab"), parse("west"));

    let only_south = ExportedPort {
        scope: ExportScope::Clusters([parse("south")].into()),
        ..exported_route()
    };
    clusterset.exports.extend([
        (port("demo/api", 80), exported_route()),
        (port("demo/private", 80), only_south),
        (port("shop/api", 80), exported_route()),
    ]);

    let mut rows = table.rows.into_iter();
    rows.find(|row| row.name == "signed by west: its own id")
        .unwrap()
        .credentials
}

pub fn gateway_pod(address: &str) -> Value {
    let mut gateway = pod("gateway", "isthmus-gateway", address, json!({}));
    gateway["metadata"]["namespace"] = "isthmus-system".into();
    gateway
}

/// Server names, and whether a pod of `demo` accepts them from a gateway. It accepts the first one.
pub fn server_names() -> Vec<(&'static str, bool)> {
    let tag = |cluster| ClusterTag::prepend(Some(ClusterTag::of(&parse(cluster))), "");
    let [local, other] = ["east", "south"].map(tag);
    let cases = [
        (String::new(), "api.demo", true),
        (local.clone(), "api.demo", true),
        (other.clone(), "api.demo", false),
        (other.to_uppercase(), "api.demo", false),
        (format!("{other}x_.{local}"), "api.demo", false),
        (String::new(), "private.demo", false),
        (String::new(), "unknown.demo", false),
        (String::new(), "api.shop", false),
    ];

    let name = |subset: &str, host: &str| {
        &*format!("outbound_.80_.{subset}v1_.{host}.svc.clusterset.local").leak()
    };
    cases
        .iter()
        .map(|(subset, host, is_accepted)| (name(subset, host), *is_accepted))
        .collect()
}
