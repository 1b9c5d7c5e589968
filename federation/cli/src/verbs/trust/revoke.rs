//! `trust revoke`: revokes an identity or a certificate.

use federation_api::federation::RevokeRequest;
use federation_model::{Export, FederationView, MtlsMode, Revoked, SpiffeId, TrustDomain};
use serde::Serialize;

use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, note};

/// A changed revocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Revocation {
    /// The SPIFFE ID or serial number.
    pub what: String,
    /// Whether the revocation was undone.
    pub lifted: bool,
    /// Revision that contains the change.
    pub revision: u64,
}

/// Revokes a SPIFFE ID, or a certificate issued by the CA of `trust_domain`. `lift` undoes a
/// revocation.
pub async fn revoke(
    client: &Client,
    what: &Revoked,
    trust_domain: Option<&TrustDomain>,
    lift: bool,
) -> Result<Revocation, Failure> {
    let mut request = RevokeRequest {
        lift,
        ..RevokeRequest::default()
    };

    match what {
        Revoked::Identity(id) => request.identity = id.to_string(),
        Revoked::Certificate(serial) => {
            let domain = trust_domain.ok_or_else(|| {
                Failure::new(
                    Kind::Usage,
                    "a serial number needs the trust domain whose CA issued the certificate",
                )
                .hint(format!(
                    "add it: isthmus trust revoke {serial} --trust-domain CLUSTER.CLUSTERSET"
                ))
            })?;

            request.serial = serial.to_string();
            request.trust_domain = domain.to_string();
        }
    }

    let revision = client.call(client.admin.revoke(&request)).await?.revision;

    if !lift && let Revoked::Identity(id) = what {
        let view = client.catalog(None).await?.view;
        if !id.path().starts_with("/isthmus/") && !is_used(&view, id) {
            note(format_args!(
                "warning: no exported service uses {id}. Connections through a gateway carry the identity of the gateway, \
                 which stands for all workloads of its cluster: spiffe://{}/isthmus/gateway",
                id.trust_domain()
            ));
        }
    }

    Ok(Revocation {
        what: what.to_string(),
        lifted: lift,
        revision,
    })
}

/// Whether pods of an exported service show this identity to other clusters.
fn is_used(view: &FederationView, id: &SpiffeId) -> bool {
    let domain = |export: &Export| {
        view.clusters
            .get(&export.cluster)
            .map(|cluster| &cluster.trust_domain)
    };

    view.exports.iter().any(|(service, exports)| {
        exports.values().any(|export| match &export.mtls {
            MtlsMode::Gateway => false,
            MtlsMode::EndToEnd { identities } if identities.is_empty() => {
                domain(export) == Some(id.trust_domain())
                    && id.namespace() == Some(service.namespace.as_str())
            }
            MtlsMode::EndToEnd { identities } => identities.contains(id),
        })
    })
}

impl Report for Revocation {
    fn to_text(&self) -> String {
        if self.lifted {
            format!("revocation of {} removed\n", self.what)
        } else {
            format!("{} revoked; its connections are being closed\n", self.what)
        }
    }
}
