//! Registrations of clusters. The message does not contain the cluster's name, which comes from the
//! agent's certificate.

use federation_model::ClusterId;
use federation_model::command::Registration;
use federation_model::vip::MAX_PROVISIONAL_VIPS;

use super::{ConvertError, claim, connectivity, field, gateway, global_host};
use crate::federation as wire;

/// Maximum length of an agent's version in bytes.
pub const MAX_VERSION: usize = 64;

/// Converts the registration of `cluster`, the cluster in the agent's certificate.
pub fn registration(
    cluster: ClusterId,
    from: wire::Registration,
) -> Result<Registration, ConvertError> {
    field::bounded("version", from.version, MAX_VERSION)?;

    Ok(Registration {
        cluster,
        instance: field::parse("instance", &from.instance)?,
        network: field::parse("network", &from.network)?,
        region: field::optional("region", &from.region)?,
        zone: field::optional("zone", &from.zone)?,
        trust_domain: field::parse("trust_domain", &from.trust_domain)?,
        gateways: gateway::gateways(from.gateways)?,
        named_gateways: gateway::named_gateways(from.named_gateways)?,
        connectivity: connectivity::from_wire(from.connectivity)?,
        ingress_hosts: global_host::hosts_from_wire(from.ingress_hosts)?,
        claims: claim::by_service(from.claims)?,
        provisional_vips: field::list(
            "provisional_vips",
            from.provisional_vips,
            MAX_PROVISIONAL_VIPS,
            TryInto::try_into,
        )?,
    })
}

impl From<&Registration> for wire::Registration {
    /// Leaves the version and the position empty. The agent sets them.
    fn from(from: &Registration) -> Self {
        Self {
            instance: from.instance.to_string(),
            network: from.network.to_string(),
            region: field::text_or_empty(from.region.as_ref()),
            zone: field::text_or_empty(from.zone.as_ref()),
            trust_domain: from.trust_domain.to_string(),
            gateways: from.gateways.iter().map(Into::into).collect(),
            named_gateways: from.named_gateways.iter().map(Into::into).collect(),
            connectivity: from.connectivity.as_ref().map(Into::into),
            ingress_hosts: global_host::hosts_to_wire(&from.ingress_hosts),
            claims: from.claims.iter().map(Into::into).collect(),
            provisional_vips: from.provisional_vips.iter().map(Into::into).collect(),
            version: String::new(),
            position: None,
        }
    }
}
