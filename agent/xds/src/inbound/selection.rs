//! Selects the filter chain of a connection to a pod. The declared protocol of the port decides
//! whether the filters for HTTP run. On other ports, what the client sends or announces decides,
//! unless a policy requires HTTP.

use std::collections::BTreeSet;

use agent_data_plane::{HTTP_ALPN, SNI_PREFIX};
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::{
    ApplicationProtocolInput, DestinationPortInput, ServerNameInput, TransportProtocolInput,
};
use agent_envoy_api::xds::r#type::matcher::v3::Matcher;
use federation_model::AppProtocol;

use super::{Chain, ListenerInput};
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
    requires_http: bool,
    has_late_detection: bool,
    is_grpc_web: bool,
}

impl Port {
    fn new(input: &ListenerInput, number: u16) -> Self {
        let app = input.protocols.get(&number).copied();
        Self {
            app: app.unwrap_or(AppProtocol::Undeclared),
            requires_mtls: input.mtls_required.contains(number),
            requires_http: input.http_required.contains(number),
            has_late_detection: input.late.as_ref().is_some_and(|it| it.contains(&number)),
            is_grpc_web: input.grpc_web.contains(&number),
        }
    }
}

pub(super) fn matcher(input: &ListenerInput) -> Matcher {
    let ports: BTreeSet<u16> = input
        .protocols
        .keys()
        .chain(&input.mtls_required.exceptions)
        .chain(&input.http_required.exceptions)
        .chain(input.late.iter().flatten())
        .copied()
        .collect();

    let by_port = |select: fn(Port) -> OnMatch| {
        let others = select(Port {
            app: AppProtocol::Undeclared,
            requires_mtls: input.mtls_required.by_default,
            requires_http: input.http_required.by_default,
            has_late_detection: false,
            is_grpc_web: false,
        });

        if ports.is_empty() {
            return others;
        }

        let port = |number: &u16| (number.to_string(), select(Port::new(input, *number)));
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
        requires_http,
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
        AppProtocol::Undeclared if requires_http => http,
        AppProtocol::Undeclared => {
            let detected = chain(Chain::MtlsDetected.name());
            let offered = HTTP_OFFERED.map(|protocol| (format!("'{protocol}'"), detected.clone()));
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
        requires_http,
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
        AppProtocol::Undeclared if requires_http => http,
        AppProtocol::Undeclared if has_late_detection => {
            nested(by_protocol(&HTTP_DETECTED, http, late))
        }
        AppProtocol::Undeclared => nested(by_protocol(&HTTP_DETECTED, http, tcp.clone())),
    };

    if requires_http {
        return plaintext;
    }

    // The application terminates its own TLS.
    nested(tree(
        &TransportProtocolInput {},
        exact([("tls".to_owned(), tcp)]),
        Some(plaintext),
    ))
}
