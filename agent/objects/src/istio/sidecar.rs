//! `Sidecar`: what sidecars may connect to.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_policy::{EgressHost, EgressNamespace, EntryPort, Hostname, IngressListener, Sidecar};
use serde::Deserialize;

use super::connection_pool::ConnectionPool;
use super::service_entry::PortFields;
use super::workload_entry::Selector;
use super::{Manifest, resource};
use crate::checks::short;
use crate::list::List;
use crate::{Document, Finding, Kind, Resource};

/// They include the admin interface of Envoy, which must stay on the loopback address.
const PROXY_PORTS: RangeInclusive<u16> = 15_000..=15_006;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    workload_selector: Selector,
    ingress: Option<List<Ingress, 20>>,
    egress: List<Egress, 100>,
    inbound_connection_pool: Option<ConnectionPool>,
    outbound_traffic_policy: Outbound,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Egress {
    port: Option<PortFields>,
    bind: Option<Bind>,
    capture_mode: CaptureMode,
    hosts: List<Host, 1_000>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Outbound {
    mode: Option<OutboundTrafficPolicy>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "their types reject unsupported values")]
struct Ingress {
    port: PortFields,
    default_endpoint: Option<DefaultEndpoint>,
    bind: Option<Bind>,
    capture_mode: Option<CaptureMode>,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct DefaultEndpoint(SocketAddr);

impl TryFrom<String> for DefaultEndpoint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let address = if text.starts_with(':') {
            format!("0.0.0.0{text}")
        } else {
            text
        }
        .parse::<SocketAddr>()
        .ok();

        match address.filter(|address| address.ip().is_loopback() || address.ip().is_unspecified())
        {
            Some(address) if PROXY_PORTS.contains(&address.port()) => {
                Err("is a port of the sidecar")
            }
            Some(address) => Ok(Self(address)),
            None => Err("is not supported; 127.0.0.1:PORT, 0.0.0.0:PORT and their IPv6 forms are"),
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Bind;

impl TryFrom<String> for Bind {
    type Error = &'static str;

    fn try_from(address: String) -> Result<Self, Self::Error> {
        let is_any = ["", "0.0.0.0", "::"].contains(&address.as_str());
        is_any
            .then_some(Self)
            .ok_or("is not supported: the sidecar gets all connections of the pod")
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct CaptureMode;

impl TryFrom<String> for CaptureMode {
    type Error = &'static str;

    fn try_from(mode: String) -> Result<Self, Self::Error> {
        match mode.as_str() {
            "DEFAULT" | "IPTABLES" => Ok(Self),
            "NONE" => Err("NONE is not supported: all connections are redirected to the sidecar"),
            _ => Err("is not DEFAULT, IPTABLES or NONE"),
        }
    }
}

/// A host, and whether `~` excludes it.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Host(EgressHost, bool);

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let invalid = || {
            format!(
                "{:?} is not a namespace and a host, such as ./* or */api.example.com",
                short(&text)
            )
        };

        let (namespace, host) = text.split_once('/').ok_or_else(invalid)?;
        let is_excluded = namespace.starts_with('~');

        let namespace = match namespace.strip_prefix('~').unwrap_or(namespace) {
            "*" => EgressNamespace::Any,
            "." => EgressNamespace::OfClient,
            "" if is_excluded => EgressNamespace::Any,
            name => EgressNamespace::Named(name.parse().map_err(|_| invalid())?),
        };

        let host = Hostname::try_from(host.to_owned()).map_err(|_| invalid())?;
        Ok(Self(
            EgressHost {
                namespace,
                host,
                port: None,
            },
            is_excluded,
        ))
    }
}

impl Kind for Sidecar {
    const RESOURCE: Resource = resource("Sidecar", "Sidecars");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Spec> { metadata, spec } = document.parse()?;
        let has_hosts = !spec.egress.0.is_empty();
        let mut hosts = Vec::new();
        let mut excluded = Vec::new();

        for egress in spec.egress.0 {
            let port = egress.port.map(|port| EntryPort::from(port).number.get());
            let is_only = egress.hosts.0.len() == 1;

            for Host(host, is_excluded) in egress.hosts.0 {
                // Beside other hosts, `~/*` adds none and removes none.
                if !is_excluded
                    || is_only
                    || host.namespace != EgressNamespace::Any
                    || host.host != Hostname::any()
                {
                    if is_excluded {
                        &mut excluded
                    } else {
                        &mut hosts
                    }
                    .push(EgressHost { port, ..host });
                }
            }
        }

        let ingress = spec.ingress.unwrap_or_default().0.into_iter().map(
            |Ingress {
                 port,
                 default_endpoint,
                 ..
             }| {
                let EntryPort { number, app, .. } = port.into();
                (
                    number.get(),
                    IngressListener {
                        app,
                        endpoint: default_endpoint.map(|DefaultEndpoint(address)| address),
                    },
                )
            },
        );

        Ok(Self {
            selector: spec.workload_selector.labels,
            outbound: spec.outbound_traffic_policy.mode,
            hosts: has_hosts.then_some(hosts),
            excluded,
            ingress: ingress.collect(),
            inbound_limits: spec.inbound_connection_pool.map(Into::into),
            created: metadata.creation_timestamp.unwrap_or_default(),
        })
    }
}
