//! Selects the filter chain of a connection to a pod. The declared protocol of the port decides whether the filters for HTTP run, and
//! what the client sends or announces only on other ports.

use std::collections::{BTreeMap, BTreeSet};

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{HTTP_ALPN, SNI_PREFIX};
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::{
    ApplicationProtocolInput, DestinationPortInput, ServerNameInput, TransportProtocolInput,
};
use agent_envoy_api::xds::r#type::matcher::v3::Matcher;
use federation_model::AppProtocol;

use super::Chain;
use crate::common::listener::REFUSED;
use crate::common::matcher::{HTTP_DETECTED, OnMatch, by_protocol, chain, exact, nested, prefixes, tree};

/// The first ALPN protocol of peers that send HTTP.
const HTTP_OFFERED: [&str; 3] = ["h2", "http/1.1", HTTP_ALPN];

pub(super) fn matcher(required: &PortSet, protocols: &BTreeMap<u16, AppProtocol>) -> Matcher {
    let ports: BTreeSet<u16> = protocols.keys().chain(&required.exceptions).copied().collect();
    let by_port = |select: fn(AppProtocol, bool) -> OnMatch| {
        let others = select(AppProtocol::Undeclared, required.by_default);
        if ports.is_empty() {
            return others;
        }
        let port = |port: &u16| {
            let app = protocols.get(port).copied().unwrap_or(AppProtocol::Undeclared);
            (port.to_string(), select(app, required.contains(*port)))
        };
        nested(tree(&DestinationPortInput {}, exact(ports.iter().map(port)), Some(others)))
    };
    let peers = prefixes([(SNI_PREFIX.to_owned(), by_port(|app, _| with_mtls(app)))]);
    tree(&ServerNameInput {}, peers, Some(by_port(without_mtls)))
}

fn with_mtls(app: AppProtocol) -> OnMatch {
    let [http, tcp] = [Chain::MtlsHttp, Chain::MtlsTcp].map(Chain::name).map(chain);
    match app {
        AppProtocol::Http | AppProtocol::Http2 => http,
        AppProtocol::Tcp => tcp,
        AppProtocol::Undeclared => {
            let offered = HTTP_OFFERED.map(|protocol| (format!("'{protocol}'"), http.clone()));
            nested(tree(&ApplicationProtocolInput {}, prefixes(offered), Some(tcp)))
        }
    }
}

fn without_mtls(app: AppProtocol, requires_mtls: bool) -> OnMatch {
    let [http, tcp] = [Chain::PlainHttp, Chain::PlainTcp].map(Chain::name).map(chain);
    let plaintext = match app {
        _ if requires_mtls => return chain(REFUSED),
        AppProtocol::Tcp => return tcp,
        AppProtocol::Http | AppProtocol::Http2 => http,
        AppProtocol::Undeclared => nested(by_protocol(&HTTP_DETECTED, http, tcp.clone())),
    };
    // The application terminates its own TLS.
    nested(tree(&TransportProtocolInput {}, exact([("tls".to_owned(), tcp)]), Some(plaintext)))
}
