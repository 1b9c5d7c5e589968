//! A lingering close, as in nginx: after a response that ends before its request, Envoy reads and
//! discards the rest of the upload for a moment. Otherwise, closing the socket would send a reset,
//! and the client would report that instead of the response.

use std::sync::LazyLock;

use agent_envoy_api::envoy::config::cluster::v3 as cds;
use agent_envoy_api::envoy::config::core::v3::{Address, Pipe, address};
use agent_envoy_api::envoy::extensions::filters::http::lua::v3::Lua;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;

use super::composite;
use crate::common::matcher::{self, FieldMatcher};
use crate::common::messages::inline;
use crate::resource::{Resource, ResourceSet};
use crate::upstream::{cluster, endpoint};

/// Lua cannot sleep, so the script retries a request to this cluster, which refuses connections,
/// until a timeout.
pub(crate) static CLUSTERS: LazyLock<ResourceSet> = LazyLock::new(|| {
    let name = "linger_timer".to_owned();
    let nowhere = Address {
        address: Some(address::Address::Pipe(Pipe {
            path: "/dev/null".to_owned(),
        })),
    };

    let timer = cds::Cluster {
        load_assignment: Some(endpoint::inline(name.clone(), vec![endpoint::at(nowhere)])),
        circuit_breakers: Some(cluster::disabled_circuit_breakers()),
        ..cluster::base(name.clone(), cds::cluster::DiscoveryType::Static)
    };
    [(name, Resource::new(&timer))].into()
});

const HOLD: &str = "linger_hold";
const SPLIT: &str = "linger_split";
const GATHER: &str = "linger_gather";

/// Envoy's default buffer. If an EnvoyFilter lowers that of the listener, `gather.lua` would get 413.
pub(crate) const GATHER_LIMIT: u64 = 1024 * 1024;

/// Requests that need no lingering close, and do not pay for Lua. A body below 10,000 bytes fits
/// into TCP's initial window, so it arrives with the headers. gRPC uses HTTP/2, which ends an
/// upload without closing the connection. An upgrade has no body.
const EXEMPT: [(&str, &str); 4] = [
    (":method", "GET|HEAD|DELETE|OPTIONS|CONNECT"),
    ("content-length", "[0-9]{1,4}"),
    ("content-type", "application/grpc([+;].*)?"),
    ("upgrade", "(?s).*"),
];

/// They must be the first filters, to see the responses of all others. Responses pass them in
/// reverse order. In one composite filter, the first script would not see the body that the second
/// one adds. The first filter also handles `upgrades`.
pub(super) fn filters(upgrades: FieldMatcher) -> [HttpFilter; 2] {
    let hold = for_uploads(HOLD, include_str!("linger/hold.lua"));
    let split = for_uploads(SPLIT, include_str!("linger/split.lua"));
    [
        composite::filter(HOLD, [upgrades, hold]),
        composite::filter(SPLIT, [split]),
    ]
}

/// For the proxy before an application that closes after an early response. Its kernel resets the
/// connection, and Envoy drops the unread response if it then writes more of the upload. The script
/// joins one of [`filters`], because each filter costs all requests a match.
pub(crate) fn gather_small_uploads(filters: &mut [HttpFilter]) {
    const SCRIPTS: &str = concat!(
        include_str!("linger/gather.lua"),
        include_str!("linger/split.lua")
    );

    if let Some(filter) = filters.iter_mut().find(|filter| filter.name == SPLIT) {
        *filter = composite::filter(GATHER, [for_uploads(GATHER, SCRIPTS)]);
    }
}

fn for_uploads(name: &str, script: &str) -> FieldMatcher {
    let lua = Lua {
        default_source_code: Some(inline(script.to_owned())),
        clear_route_cache: Some(false),
        shared_vm_id: name.to_owned(),
    };

    matcher::unless_headers(&EXEMPT, composite::run(name, &lua))
}
