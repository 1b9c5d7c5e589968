//! The trust domain of a cluster: operators assign it, and servers check it before they propose a
//! registration.

use federation_api::federation as wire;
use federation_model::command::Registration;
use federation_model::{ClusterId, Command, Operator, TokenHash, TrustDomain};
use tonic::{Code, Status};

use super::Context;
use super::trust::{TrustResult, commit};

pub(super) async fn assign(
    context: &Context,
    operator: &Operator,
    request: &wire::AssignTrustDomainRequest,
) -> TrustResult {
    let cluster = request
        .cluster
        .parse()
        .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;

    commit(
        context,
        assignment(context, operator, cluster, &request.trust_domain, None)?,
    )
    .await
}

/// The command that assigns `domain` to `cluster`, now or with `token`.
pub(super) fn assignment(
    context: &Context,
    operator: &Operator,
    cluster: ClusterId,
    domain: &str,
    token: Option<TokenHash>,
) -> Result<Command, Status> {
    let trust_domain = domain
        .parse()
        .map_err(|error| context.refuse_invalid("bad_trust_domain", &error))?;

    let clusterset = context.trust.clusterset();
    if !may_own(&cluster, clusterset, &trust_domain) {
        let message = format!(
            "{trust_domain} is reserved for the clusterset or another cluster; choose {cluster}.{clusterset}, a name \
             below it, or a name outside of {clusterset}"
        );
        return Err(context.refuse(Code::InvalidArgument, "not_owner", message));
    }

    let is_free = context
        .node
        .read(|state, _| state.check_domain_is_free(&cluster, &trust_domain));
    is_free.map_err(|rejection| context.refuse_rejected(&rejection))?;
    tracing::info!(%operator, %cluster, %trust_domain, "assigning a trust domain");

    Ok(Command::AssignTrustDomain {
        cluster,
        trust_domain,
        token,
        by: operator.clone(),
    })
}

/// Whether an operator can assign `domain` to `cluster`. Below the clusterset's domain, the last
/// label must be the cluster's name.
pub(crate) fn may_own(cluster: &ClusterId, clusterset: &TrustDomain, domain: &TrustDomain) -> bool {
    if domain == clusterset {
        return false;
    }

    let below = domain
        .as_str()
        .strip_suffix(clusterset.as_str())
        .and_then(|rest| rest.strip_suffix('.'));

    match below {
        None => true,
        Some(below) => below.rsplit('.').next() == Some(cluster.as_str()),
    }
}

impl Context {
    /// Fails with a reason code and a message if the cluster may not have the trust domain of
    /// `registration`.
    pub(super) fn check_trust_domain(
        &self,
        registration: &Registration,
    ) -> Result<(), (&'static str, String)> {
        let Registration {
            cluster,
            instance,
            trust_domain,
            ..
        } = registration;

        let clusterset = self.trust.clusterset();
        if self
            .node
            .read(|state, _| state.allows_trust_domain(cluster, clusterset, trust_domain))
        {
            return Ok(());
        }

        let is_free = self
            .node
            .read(|state, _| state.check_domain_is_free(cluster, trust_domain));
        is_free.map_err(|rejection| (rejection.reason(), rejection.to_string()))?;

        let problem = self
            .refused_agents
            .record_trust_domain(cluster, instance, trust_domain);
        Err(("trust_domain_not_assigned", problem.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_can_get_its_subdomain_or_an_external_domain() {
        let cases = [
            ("east.lab", true),
            ("mesh.east.lab", true),
            ("west.lab", false),
            ("east.west.lab", false),
            ("lab", false),
            ("corp.example", true),
            ("eastlab", true),
            ("northeast.lab", false),
        ];

        let east = "east".parse().unwrap();
        let lab = "lab".parse().unwrap();

        for (domain, allowed) in cases {
            assert_eq!(
                may_own(&east, &lab, &domain.parse().unwrap()),
                allowed,
                "{domain}"
            );
        }
    }
}
