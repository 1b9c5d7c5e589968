//! `trust revoke`: revokes an identity or a certificate.

mod servers;

use std::time::Duration;

use federation_api::federation::RevokeRequest;
use federation_model::revocation::Holder;
use federation_model::{
    ClusterId, Export, FederationView, MtlsMode, Revoked, SpiffeId, TrustDomain,
};
use federation_trust::infra::agent_id;
use serde::Serialize;

use self::servers::ServerCheck;
use crate::arguments::{ConnectionArgs, Format};
use crate::client::Client;
use crate::confirmation::Confirmation;
use crate::enforcement::{Change, Enforced, Search};
use crate::failure::{Failure, Kind};
use crate::output::{Report, note};
use crate::survivors::AgentSource;

/// How long the proxies have to close their connections. An Envoy needs three reports of 5 s to
/// name its clients, and 5 s to drain.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(45);

/// An identity or a certificate, with its trust domain.
#[derive(Debug, Clone)]
pub(super) struct Target {
    what: Revoked,
    domain: TrustDomain,
}

/// A changed revocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Revocation {
    /// The SPIFFE ID or serial number.
    what: String,
    /// Whether the revocation was undone.
    lifted: bool,
    /// Revision that contains the change.
    revision: u64,
    /// The cluster whose agent has the certificate. The change also applies to that agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    agent: Option<ClusterId>,
    /// For a certificate from the CA of a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_server: Option<ServerCheck>,
}

impl Target {
    pub(super) fn new(what: Revoked, domain: Option<TrustDomain>) -> Result<Self, Failure> {
        let domain = match &what {
            Revoked::Identity(id) => id.trust_domain().clone(),
            Revoked::Certificate(serial) => domain.ok_or_else(|| {
                Failure::new(
                    Kind::Usage,
                    "a serial number needs the trust domain whose CA issued the certificate",
                )
                .hint(format!(
                    "add it: isthmus trust revoke {serial} --trust-domain CLUSTER.CLUSTERSET"
                ))
            })?,
        };
        Ok(Self { what, domain })
    }

    fn with(&self, what: Revoked) -> Self {
        Self {
            what,
            domain: self.domain.clone(),
        }
    }

    fn holder(&self) -> Option<Holder> {
        match &self.what {
            Revoked::Certificate(serial) => Holder::from_serial(serial),
            Revoked::Identity(_) => None,
        }
    }

    /// The agent that has this certificate.
    fn agent(&self, view: &FederationView) -> Option<(ClusterId, SpiffeId)> {
        let holder = self.holder()?;
        let mut agents = view
            .clusters
            .keys()
            .map(|cluster| (cluster.clone(), agent_id(&self.domain, cluster)));
        agents.find(|(_, id)| holder.has_identity(id))
    }

    /// Returns the revision of the change.
    async fn store(&self, client: &Client, lift: bool) -> Result<u64, Failure> {
        let mut request = RevokeRequest {
            lift,
            ..RevokeRequest::default()
        };
        match &self.what {
            Revoked::Identity(id) => request.identity = id.to_string(),
            Revoked::Certificate(serial) => {
                request.serial = serial.to_string();
                request.trust_domain = self.domain.to_string();
            }
        }

        Ok(client.call(client.admin.revoke(&request)).await?.revision)
    }

    /// Stores the change, for the certificate of an agent also that of its identity. The agent can
    /// have renewed the certificate, and its records for other clusters do not use it.
    async fn change(
        &self,
        client: &Client,
        view: &FederationView,
        lifted: bool,
    ) -> Result<Revocation, Failure> {
        let mut revocation = Revocation {
            what: self.what.to_string(),
            lifted,
            revision: self.store(client, lifted).await?,
            agent: None,
            as_server: None,
        };

        if let Some((cluster, id)) = self.agent(view) {
            let identity = self.with(Revoked::Identity(id));
            revocation.revision = identity.store(client, lifted).await?;
            revocation.agent = Some(cluster);
        }
        Ok(revocation)
    }
}

/// Undoes a revocation.
pub(super) async fn lift(
    client: &Client,
    target: &Target,
) -> Result<Confirmation<Revocation>, Failure> {
    let view = client.catalog(None).await?.view;
    let mut revocation = target.change(client, &view, true).await?;
    if let Some(block) = servers::obsolete_block(target, &view) {
        revocation.revision = block.store(client, true).await?;
    }

    let revision = revocation.revision;
    Confirmation::wait(client, revocation, revision).await
}

/// Revokes the target, and waits until its connections are closed.
pub(super) async fn revoke(
    connection: &ConnectionArgs,
    target: &Target,
    output: Format,
) -> Result<(), Failure> {
    let client = Client::connect(connection).await?;
    let view = client.catalog(None).await?.view;
    let mut revocation = target.change(&client, &view, false).await?;
    warn_about_limits(target, &view);

    // The gateways and proxies do not use the trust domain of the clusterset.
    let Some(bundle) = view.bundles.get(&target.domain) else {
        let revision = revocation.revision;
        let confirmation = Confirmation::wait(&client, revocation, revision).await?;
        return Enforced::without_search(confirmation).finish(output);
    };

    let mut last_step = servers::Step {
        revoked: Some(target.what.clone()),
        revision: revocation.revision,
        bundle_sequence: bundle.sequence.saturating_add(1),
    };
    revocation.as_server = servers::reject(&client, target, &view, &mut last_step).await?;
    let remaining = revocation.as_server.as_ref().and_then(ServerCheck::failure);

    let (confirmation, agents) = tokio::join!(
        Confirmation::wait(&client, revocation, last_step.revision),
        AgentSource::read_all(connection)
    );
    let search = Search {
        change: Change::Revocation {
            domain: &target.domain,
            what: last_step.revoked.as_ref(),
            bundle_sequence: last_step.bundle_sequence,
        },
        clusters: &view.clusters.keys().cloned().collect(),
        agents: &agents.unwrap_or_default(),
        timeout: CLOSING_TIMEOUT,
    };
    Enforced::wait(confirmation?, search).await.finish(output)?;

    remaining.map_or(Ok(()), Err)
}

fn warn_about_limits(target: &Target, view: &FederationView) {
    let domain = &target.domain;

    match (&target.what, target.holder(), view.bundles.get(domain)) {
        (Revoked::Identity(id), ..)
            if !id.path().starts_with("/isthmus/") && !is_used(view, id) =>
        {
            note(format_args!(
                "warning: no exported service uses {id}. Connections through a gateway carry the identity of the gateway, \
                 which stands for all workloads of its cluster: spiffe://{domain}/isthmus/gateway"
            ));
        }
        (Revoked::Certificate(_), None, None) => note(format_args!(
            "if this is the certificate of an agent from release 0.5, also revoke the agent: \
             isthmus trust revoke spiffe://{domain}/isthmus/agent/CLUSTER"
        )),
        (Revoked::Certificate(_), _, Some(bundle)) if bundle.federated => note(format_args!(
            "warning: Envoys check the serial numbers of clients only; if they call a server with this certificate, revoke its SPIFFE ID"
        )),
        (Revoked::Certificate(_), Some(holder), Some(bundle)) if !holder.is_trusted_by(bundle) => {
            note(format_args!(
                "warning: no present CA of {domain} has issued this certificate; check --trust-domain"
            ));
        }
        _ => {}
    }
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
        let mut text = if self.lifted {
            format!("revocation of {} removed\n", self.what)
        } else {
            format!("{} revoked\n", self.what)
        };

        match &self.agent {
            Some(cluster) if self.lifted => {
                text += &format!("The agent of {cluster} is no longer revoked either.\n");
            }
            Some(cluster) => {
                text += &format!(
                    "It belongs to the agent of {cluster}, which is revoked too, with all its certificates.\n"
                );
            }
            None => {}
        }
        text.extend(self.as_server.as_ref().map(ServerCheck::to_text));
        text
    }
}
