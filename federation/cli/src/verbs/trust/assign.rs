//! `trust assign`: allows a cluster to change its trust domain.

use federation_api::federation::AssignTrustDomainRequest;
use federation_model::{ClusterId, TrustDomain};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;
use crate::output::Report;

/// A trust domain that a cluster may register with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Assigned {
    pub cluster: String,
    pub trust_domain: String,
}

/// Assigns `domain` to `cluster`.
pub async fn assign(
    client: &Client,
    cluster: &ClusterId,
    domain: &TrustDomain,
) -> Result<Assigned, Failure> {
    let request = AssignTrustDomainRequest {
        cluster: cluster.to_string(),
        trust_domain: domain.to_string(),
    };
    client
        .call(client.admin.assign_trust_domain(&request))
        .await?;

    Ok(Assigned {
        cluster: request.cluster,
        trust_domain: request.trust_domain,
    })
}

impl Report for Assigned {
    fn to_text(&self) -> String {
        let Self {
            cluster,
            trust_domain,
        } = self;
        format!(
            "trust domain {trust_domain} assigned to cluster {cluster}\n\
             It applies when the agent runs with this trust domain and a CA for it. To check: isthmus trust status\n"
        )
    }
}
