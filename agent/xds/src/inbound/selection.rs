//! Selects the filter chain of a connection to a pod. The declared protocol of the port decides
//! whether the filters for HTTP run, and what the client sends or announces only on other ports.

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
use crate::common::matcher::{
    HTTP_DETECTED, OnMatch, by_protocol, chain, exact, nested, prefixes, tree,
};

/// The first ALPN protocol of peers that send HTTP.
const HTTP_OFFERED: [&str; 3] = ["h2", "http/1.1", HTTP_ALPN];

/// What decides about the connections to a port.
#[derive(Clone, Copy)]
struct Port {
    app: AppProtocol,
    requires_mtls: bool,
    has_late_detection: bool,
    is_grpc_web: bool,
}

pub(super) fn matcher(
    required: &PortSet,
    protocols: &BTreeMap<u16, AppProtocol>,
    late: &BTreeSet<u16>,
    grpc_web: &BTreeSet<u16>,
) -> Matcher {
    let ports: BTreeSet<u16> = protocols
        .keys()
        .chain(&required.exceptions)
        .chain(late)
        .copied()
        .collect();

    let by_port = |select: fn(Port) -> OnMatch| {
        let others = select(Port {
            app: AppProtocol::Undeclared,
            requires_mtls: required.by_default,
            has_late_detection: false,
            is_grpc_web: false,
        });

        if ports.is_empty() {
            return others;
        }

        let port = |number: &u16| {
            let port = Port {
                app: protocols
                    .get(number)
                    .copied()
                    .unwrap_or(AppProtocol::Undeclared),
                requires_mtls: required.contains(*number),
                has_late_detection: late.contains(number),
                is_grpc_web: grpc_web.contains(number),
            };

            (number.to_string(), select(port))
        };

        nested(tree(
            &DestinationPortInput {},
            exact(ports.iter().map(port)),
            Some(others),
        ))
    };

    let peers = prefixes([(SNI_PREFIX.to_owned(), by_port(with_mtls))]);
    tree(&ServerNameInput {}, peers, Some(by_port(without_mtls)))
}

fn with_mtls(
    Port {
        app,
        has_late_detection,
        is_grpc_web,
        ..
    }: Port,
) -> OnMatch {
    let [http, tcp, late] = [Chain::MtlsHttp, Chain::MtlsTcp, Chain::MtlsLate]
        .map(Chain::name)
        .map(chain);

    match app {
        _ if is_grpc_web => chain(Chain::MtlsGrpcWeb.name()),
        AppProtocol::Http | AppProtocol::Http2 => http,
        AppProtocol::Tcp => tcp,
        AppProtocol::Undeclared => {
            let offered = HTTP_OFFERED.map(|protocol| (format!("'{protocol}'"), http.clone()));
            let others = if has_late_detection { late } else { tcp };
            nested(tree(
                &ApplicationProtocolInput {},
                prefixes(offered),
                Some(others),
            ))
        }
    }
}

fn without_mtls(
    Port {
        app,
        requires_mtls,
        has_late_detection,
        is_grpc_web,
    }: Port,
) -> OnMatch {
    let [http, tcp, late] = [Chain::PlainHttp, Chain::PlainTcp, Chain::PlainLate]
        .map(Chain::name)
        .map(chain);

    let plaintext = match app {
        _ if requires_mtls => return chain(REFUSED),
        _ if is_grpc_web => chain(Chain::PlainGrpcWeb.name()),
        AppProtocol::Tcp => return tcp,
        AppProtocol::Http | AppProtocol::Http2 => http,
        AppProtocol::Undeclared if has_late_detection => {
            nested(by_protocol(&HTTP_DETECTED, http, late))
        }
        AppProtocol::Undeclared => nested(by_protocol(&HTTP_DETECTED, http, tcp.clone())),
    };

    // The application terminates its own TLS.
    nested(tree(
        &TransportProtocolInput {},
        exact([("tls".to_owned(), tcp)]),
        Some(plaintext),
    ))
}
