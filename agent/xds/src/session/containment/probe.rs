//! Finds the invalid parts of a resource by bisection, without changing what Envoy serves.
//!
//! A probe is a listener with some of the parts, followed by a filter that does not exist. Envoy
//! rejects each probe, so nothing remains to be removed. If the error names that filter, the parts
//! before it are valid.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_envoy_api::envoy::config::listener::v3::{
    Filter, FilterChain, FilterChainMatch, Listener,
};
use agent_envoy_api::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, http_connection_manager::RouteSpecifier,
};
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, Resource as WireResource,
};

use super::parts::{InvalidParts, Part, Parts};
use crate::common::listener::{chain, filter, refuse};
use crate::common::messages::address;
use crate::http;
use crate::outbound::capture::MAX_RESPONSE;
use crate::resource::{Resource, ResourceType};
use crate::session::error_text;

const LISTENER: &str = "isthmus_probe";

/// The search in one resource.
#[derive(Debug)]
pub(super) struct Search {
    resource: String,
    parts: Parts,
    /// The names of the parts in each unanswered probe, by its nonce.
    probes: BTreeMap<String, Vec<String>>,
    invalid: InvalidParts,
}

pub(super) enum Progress {
    /// These probes are due. Earlier ones can still be unanswered.
    Continues(Vec<DeltaDiscoveryResponse>),
    Ended(InvalidParts),
}

impl Search {
    /// The first probe has no parts. If it fails, the probes do not work with this Envoy, and the
    /// search ends.
    pub(super) fn start(resource: &str, parts: Parts) -> (Self, DeltaDiscoveryResponse) {
        let (probes, invalid) = Default::default();
        let mut search = Self {
            resource: resource.to_owned(),
            parts,
            probes,
            invalid,
        };

        let first = search.probe(&[]);
        (search, first)
    }

    /// Records the reaction to a probe. `None` if the request is not for a probe of this search.
    pub(super) fn advance(&mut self, request: &DeltaDiscoveryRequest) -> Option<Progress> {
        let (nonce, names) = self.probes.remove_entry(&request.response_nonce)?;
        let error = request
            .error_detail
            .as_ref()
            .map(error_text)
            .unwrap_or_default();

        let are_valid = error.is_empty() || error.contains(&nonce);

        let suspects = match names.as_slice() {
            [] if are_valid && !error.is_empty() => self.parts.keys().cloned().collect(),
            [name] if !are_valid => {
                let cause = error
                    .split_once(&format!("{LISTENER}: "))
                    .map_or(error, |(_, cause)| cause);
                let part = self.parts.remove_entry(name);
                self.invalid
                    .extend(part.map(|(name, part)| (name, (part, cause.trim().to_owned()))));
                Vec::new()
            }
            _ if are_valid => Vec::new(),
            _ => names,
        };

        let probes = suspects
            .chunks(suspects.len().div_ceil(2).max(1))
            .map(|half| self.probe(half))
            .collect();

        Some(if self.probes.is_empty() {
            Progress::Ended(std::mem::take(&mut self.invalid))
        } else {
            Progress::Continues(probes)
        })
    }

    fn probe(&mut self, names: &[String]) -> DeltaDiscoveryResponse {
        let mut listener = listener(
            &self.resource,
            names.iter().filter_map(|name| self.parts.get(name)),
        );

        // Errors quote the text of users, which cannot contain its own hash.
        let nonce = format!("isthmus.probe.{}", Resource::new(&listener).version);
        let missing = Filter {
            name: nonce.clone(),
            config_type: None,
        };

        // Envoy builds the default chain last.
        listener.default_filter_chain = Some(chain("end", vec![missing]));
        self.probes.insert(nonce.clone(), names.to_vec());

        let Resource { version, body } = Resource::new(&listener);
        let resource = WireResource {
            name: listener.name,
            version: version.to_string(),
            resource: Some(body.to_any()),
            ..WireResource::default()
        };

        let type_url = ResourceType::Listener.type_url();
        DeltaDiscoveryResponse {
            resources: vec![resource],
            type_url,
            nonce,
            ..Default::default()
        }
    }
}

/// It contains the name of the resource, so that probes of different searches differ.
fn listener<'a>(resource: &str, parts: impl Iterator<Item = &'a Part> + Clone) -> Listener {
    let host = VirtualHost {
        name: LISTENER.to_owned(),
        domains: vec!["*".to_owned()],
        routes: parts.clone().flat_map(|part| part.routes.clone()).collect(),
        ..VirtualHost::default()
    };

    let routes = RouteConfiguration {
        name: resource.to_owned(),
        virtual_hosts: vec![host],
        validate_clusters: Some(false),
        max_direct_response_body_size_bytes: Some(MAX_RESPONSE),
        ..RouteConfiguration::default()
    };

    let manager = HttpConnectionManager {
        route_specifier: Some(RouteSpecifier::RouteConfig(routes)),
        ..http::manager(LISTENER, Vec::new(), Vec::new())
    };

    let with_routes = chain(
        "routes",
        vec![filter(
            "envoy.filters.network.http_connection_manager",
            &manager,
        )],
    );

    let with_tls = parts
        .filter_map(|part| part.socket.clone())
        .enumerate()
        .map(|(index, socket)| {
            let name = format!("tls-{index}");
            FilterChain {
                transport_socket: Some(socket),
                filter_chain_match: Some(FilterChainMatch {
                    server_names: vec![name.clone()],
                    ..Default::default()
                }),
                ..chain(&name, vec![refuse()])
            }
        });

    Listener {
        name: LISTENER.to_owned(),
        address: Some(address((Ipv4Addr::new(0, 0, 0, 1), 1).into())),
        bind_to_port: Some(false),
        filter_chains: with_tls.chain([with_routes]).collect(),
        ..Listener::default()
    }
}
