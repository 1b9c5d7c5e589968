//! Global hosts and their grants.

use std::collections::BTreeMap;
use std::net::IpAddr;

use federation_model::GlobalHost;
use federation_model::global_host::{
    HostGrant, IngressHost, IngressHosts, MAX_GLOBAL_HOSTS, MAX_HOST_ADDRESSES,
};
use federation_model::policy::MAX_WEIGHT;

use super::{ConvertError, field};
use crate::federation as wire;

/// Converts the field `ingress_hosts` of a cluster or registration.
pub fn hosts_from_wire(from: Vec<wire::IngressHost>) -> Result<IngressHosts, ConvertError> {
    field::map("ingress_hosts", from, MAX_GLOBAL_HOSTS, |it| {
        let ingress = IngressHost {
            addresses: field::list("addresses", it.addresses, MAX_HOST_ADDRESSES, |text| {
                field::ip::<IpAddr>("", &text)
            })?,
            alias: field::optional("alias", &it.alias)?,
            is_ready: it.is_ready,
        };
        Ok((field::parse("host", &it.host)?, ingress))
    })
}

/// The reverse of [`hosts_from_wire`].
pub fn hosts_to_wire(from: &IngressHosts) -> Vec<wire::IngressHost> {
    let to_wire = |(host, ingress): (&GlobalHost, &IngressHost)| wire::IngressHost {
        host: host.to_string(),
        addresses: ingress.addresses.iter().map(ToString::to_string).collect(),
        alias: field::text_or_empty(ingress.alias.as_ref()),
        is_ready: ingress.is_ready,
    };
    from.iter().map(to_wire).collect()
}

pub(super) fn grants_from_wire(
    from: Vec<wire::GrantedHost>,
) -> Result<BTreeMap<GlobalHost, HostGrant>, ConvertError> {
    field::map("granted_hosts", from, MAX_GLOBAL_HOSTS, |it| {
        Ok((
            field::parse("host", &it.host)?,
            field::nested("grant", it.grant)?,
        ))
    })
}

pub(super) fn grants_to_wire(from: &BTreeMap<GlobalHost, HostGrant>) -> Vec<wire::GrantedHost> {
    from.iter()
        .map(|(host, grant)| wire::GrantedHost {
            host: host.to_string(),
            grant: Some(grant.into()),
        })
        .collect()
}

impl TryFrom<wire::HostGrant> for HostGrant {
    type Error = ConvertError;
    fn try_from(from: wire::HostGrant) -> Result<Self, ConvertError> {
        let priority = field::range("priority", from.priority, 0, u8::MAX.into())?;
        Ok(Self {
            priority: u8::try_from(priority).unwrap_or(u8::MAX),
            weight: from
                .weight
                .map(|weight| field::range("weight", weight, 1, MAX_WEIGHT))
                .transpose()?,
        })
    }
}

impl From<&HostGrant> for wire::HostGrant {
    fn from(from: &HostGrant) -> Self {
        Self {
            priority: from.priority.into(),
            weight: from.weight,
        }
    }
}
