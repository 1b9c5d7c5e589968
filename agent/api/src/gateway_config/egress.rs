//! Egress: imported services, for local clients.

use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, EgressListener, ExpectedPeer, ServicePortId, Target, TargetGroup, Via,
};
use federation_model::AppProtocol;
use federation_model::export::MAX_NAMES;
use std::num::NonZeroU32;
use wire::mtls::Expect as WireExpect;
use wire::target::Via as WireVia;

use super::{ConvertError, Problem, field, service_port};
use crate::gateway as wire;

/// Maximum number of addresses of a VIP: one for each IP family.
const MAX_VIP_ADDRESSES: usize = 2;
/// Maximum length of a server name in bytes, without the final dot (RFC 1035 section 2.3.4).
const MAX_SNI: usize = 253;

impl TryFrom<wire::EgressListener> for (ServicePortId, EgressListener) {
    type Error = ConvertError;
    fn try_from(from: wire::EgressListener) -> Result<Self, ConvertError> {
        let id = service_port(&from.namespace, &from.service, from.port)?;
        let app = match field::variant("app", from.app)? {
            wire::AppProtocol::Http => AppProtocol::Http,
            wire::AppProtocol::Http2 => AppProtocol::Http2,
            wire::AppProtocol::Tcp if from.undeclared => AppProtocol::Undeclared,
            wire::AppProtocol::Tcp | wire::AppProtocol::Unspecified => AppProtocol::Tcp,
        };

        let vip = field::list("vip", from.vip, MAX_VIP_ADDRESSES, |text| {
            field::ip("", &text)
        })?;

        let groups: Vec<_> = field::list("groups", from.groups, usize::MAX, group)?;
        let listen_port = match from.listen_port {
            0 => None,
            given => Some(field::port("listen_port", given)?),
        };
        let connect_timeout = DEFAULT_CONNECT_TIMEOUT;
        let sticky = from.sticky;

        Ok((
            id,
            EgressListener {
                vip,
                listen_port,
                app,
                connect_timeout,
                sticky,
                affinity_seconds: NonZeroU32::new(from.affinity_seconds),
                active_cluster: field::optional("active_cluster", &from.active_cluster)?,
                groups: groups.into(),
            },
        ))
    }
}

fn group(from: wire::TargetGroup) -> Result<TargetGroup, ConvertError> {
    if from.targets.is_empty() {
        return Err(ConvertError::new("targets", Problem::Missing));
    }
    Ok(TargetGroup {
        targets: field::list("targets", from.targets, usize::MAX, target)?,
    })
}

fn target(from: wire::Target) -> Result<Target, ConvertError> {
    Ok(Target {
        address: field::socket_address("address", &from.address)?,
        weight: field::range("weight", from.weight, 1, u32::MAX)?,
        cluster: field::parse("cluster", &from.cluster)?,
        via: match field::required("via", from.via)? {
            WireVia::Plain(_) => Via::Plain,
            WireVia::Mtls(mtls) => via_mtls(mtls).map_err(|e| e.under("mtls"))?,
        },
    })
}

fn via_mtls(from: wire::Mtls) -> Result<Via, ConvertError> {
    if from.sni.is_empty() {
        return Err(ConvertError::new("sni", Problem::Missing));
    }

    Ok(Via::Mtls {
        sni: field::bounded("sni", from.sni, MAX_SNI)?,
        trust_domain: field::parse("trust_domain", &from.trust_domain)?,
        // Required: a default could accept any server.
        expect: match field::required("expect", from.expect)? {
            WireExpect::OneOf(peers) => ExpectedPeer::OneOf(field::texts(
                "one_of.identities",
                peers.identities,
                MAX_NAMES,
            )?),
            WireExpect::AnyOfNamespace(namespace) => {
                ExpectedPeer::AnyOfNamespace(field::parse("any_of_namespace", &namespace)?)
            }
        },
    })
}

impl From<(&ServicePortId, &EgressListener)> for wire::EgressListener {
    fn from((id, listener): (&ServicePortId, &EgressListener)) -> Self {
        let app = match listener.app {
            AppProtocol::Http => wire::AppProtocol::Http,
            AppProtocol::Http2 => wire::AppProtocol::Http2,
            AppProtocol::Tcp | AppProtocol::Undeclared => wire::AppProtocol::Tcp,
        };

        Self {
            namespace: id.service.namespace.to_string(),
            service: id.service.name.to_string(),
            port: id.port.get().into(),
            vip: listener.vip.iter().map(ToString::to_string).collect(),
            groups: listener
                .groups
                .iter()
                .map(|group| wire::TargetGroup {
                    targets: group.targets.iter().map(Into::into).collect(),
                })
                .collect(),
            app: app.into(),
            undeclared: listener.app == AppProtocol::Undeclared,
            sticky: listener.sticky,
            affinity_seconds: listener.affinity_seconds.map_or(0, NonZeroU32::get),
            active_cluster: field::text_or_empty(listener.active_cluster.as_ref()),
            listen_port: listener.listen_port.map_or(0, |port| port.get().into()),
        }
    }
}

impl From<&Target> for wire::Target {
    fn from(from: &Target) -> Self {
        Self {
            address: from.address.to_string(),
            weight: from.weight,
            cluster: from.cluster.to_string(),
            via: Some(match &from.via {
                Via::Plain => WireVia::Plain(wire::Plain {}),
                Via::Mtls {
                    sni,
                    trust_domain,
                    expect,
                } => WireVia::Mtls(wire::Mtls {
                    sni: sni.clone(),
                    trust_domain: trust_domain.to_string(),
                    expect: Some(match expect {
                        ExpectedPeer::OneOf(ids) => WireExpect::OneOf(wire::PeerIdentities {
                            identities: ids.iter().map(ToString::to_string).collect(),
                        }),
                        ExpectedPeer::AnyOfNamespace(namespace) => {
                            WireExpect::AnyOfNamespace(namespace.to_string())
                        }
                    }),
                }),
            }),
        }
    }
}
