//! Receives the configuration and the certificates from the agent. The last ones stay in use while
//! it is unavailable.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use agent_ambient::{Changes, OLDEST_PROTOCOL_VERSION, PROTOCOL_VERSION};
use agent_api::node::IssueRequest;
use agent_api::node::node_control_client::NodeControlClient;
use agent_api::{MAX_LOCAL_MESSAGE_BYTES, NODE_PROTOCOL};
use east_west_gateway_data_path::agent::{AgentChannel, AgentConnectionError, AgentEndpoint};
use east_west_gateway_data_path::renewal::{self, RenewalError};
use federation_kit::backoff::Backoff;
use federation_kit::exit::chain;
use federation_kit::renewal::RenewalSchedule;
use federation_model::release::UPGRADE_FIRST;
use federation_trust::{BundleSet, Lifetime, PeerError};
use futures::StreamExt;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::WatchStream;

use crate::state::Node;
use crate::traffic;

pub(crate) type Client = NodeControlClient<AgentChannel>;

#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error(transparent)]
    Connection(#[from] AgentConnectionError),
    #[error("{}", .0.message())]
    Call(#[from] tonic::Status),
    #[error("the update is invalid; the agent may have a newer release")]
    Update(#[from] serde_json::Error),
    #[error("the agent needs version {0} of the protocol; upgrade this proxy")]
    Version(u32),
    #[error(
        "the release of the agent is too old for this proxy; {}",
        UPGRADE_FIRST
    )]
    OldAgent,
    #[error("the agent closed the stream")]
    Closed,
    #[error("the CA file of the agent was replaced")]
    CaReplaced,
}

/// The certificate of a pod.
#[derive(Default)]
struct Certificate {
    schedule: RenewalSchedule,
    /// Whether the present bundles have verified it. That is too expensive for each update.
    is_current: bool,
    /// A CA rotation does not wait for a revoked identity.
    is_revoked: bool,
}

struct Session<'a> {
    node: &'a Node,
    /// By the UID of the pod.
    certificates: BTreeMap<String, Certificate>,
    backoff: Backoff,
    configured: watch::Sender<bool>,
}

/// Runs forever. `configured` is true once all pods have had a certificate, and is sent after each
/// update.
pub(crate) async fn run(node: &Node, agents: &[AgentEndpoint], configured: watch::Sender<bool>) {
    let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));
    let mut session = Session {
        node,
        certificates: BTreeMap::new(),
        backoff,
        configured,
    };

    let mut logged = String::new();

    for agent in agents.iter().cycle() {
        let Err(error) = session.follow(agent).await;
        let is_rejected = matches!(&error, SessionError::Call(status) if status.code() == tonic::Code::Unauthenticated);
        if is_rejected
            && node.tunnels.is_some()
            && node
                .config
                .send_if_modified(|config| config.pods.pop_first().is_some())
        {
            tracing::error!(
                "the agent no longer accepts this machine, so its connections are refused; to remove the rules: isthmus-node leave"
            );
        }

        node.report(|report| report.sequence = None);
        if std::mem::replace(&mut logged, chain(&error).to_string()) != logged {
            tracing::warn!(
                error = logged,
                "agent unavailable, keeping the last configuration"
            );
        }

        session.backoff.wait().await;
    }
}

impl Session<'_> {
    async fn follow(&mut self, agent: &AgentEndpoint) -> Result<Infallible, SessionError> {
        let federation = self.node.config.borrow().federation.clone();
        let own = federation.and_then(|it| it.own_bundle().cloned());
        let connection = agent.open(own).await?;
        let mut ca_replaced = pin!(connection.ca_replaced());
        let mut client =
            Client::new(connection.channel).max_decoding_message_size(MAX_LOCAL_MESSAGE_BYTES);

        // The call stays open as long as its requests do, even without a receiver for the updates.
        let (_following, ended) = oneshot::channel::<Infallible>();
        let reports = WatchStream::new(self.node.report.subscribe()).take_until(ended);
        let mut request = tonic::Request::new(reports);
        request
            .metadata_mut()
            .insert(NODE_PROTOCOL, PROTOCOL_VERSION.into());

        let mut updates = client.watch(request).await?.into_inner();
        let mut reporting = pin!(traffic::report(&self.node.traffic, client.clone()));
        let mut sequence = None;
        let mut renew_at = None;

        loop {
            tokio::select! {
                update = updates.message() => {
                    let update = update?.ok_or(SessionError::Closed)?;
                    if update.version > PROTOCOL_VERSION {
                        return Err(SessionError::Version(update.version));
                    }
                    if update.version < OLDEST_PROTOCOL_VERSION {
                        return Err(SessionError::OldAgent);
                    }
                    self.apply(serde_json::from_slice(&update.changes)?);
                    if sequence.replace(update.sequence).is_none() {
                        tracing::info!("connected to the agent");
                        self.backoff.reset();
                    }
                }
                () = sleep_until(renew_at.unwrap_or_else(Instant::now)), if renew_at.is_some() => {}
                never = &mut reporting => match never {},
                () = &mut ca_replaced => return Err(SessionError::CaReplaced),
            }

            renew_at = self.renew(&mut client).await;
            let is_complete = self
                .certificates
                .values()
                .all(|it| it.is_current || it.is_revoked);
            let certificate = self.earliest_certificate();
            self.node.report(|report| {
                report.sequence = if is_complete { sequence } else { None };
                report.certificate = certificate.map(Into::into);
            });
            self.configured
                .send_modify(|configured| *configured |= is_complete);
        }
    }

    fn apply(&mut self, changes: Changes) {
        self.node.config.send_modify(|config| {
            let last = config.federation.clone();
            changes.apply(config);

            if let Some(next) = config
                .federation
                .as_ref()
                .filter(|next| last.is_none_or(|last| last.trust.bundles != next.trust.bundles))
            {
                let (bundles, problems) = BundleSet::from_bundles(next.trust.bundles.values());
                for (domain, error) in problems {
                    tracing::warn!(%domain, %error, "ignoring an invalid CA certificate");
                }
                self.node.bundles.set(bundles);
                self.certificates.clear();
            }

            self.certificates
                .retain(|uid, _| config.pods.get(uid).is_some_and(|pod| pod.member.is_some()));
            for (uid, _) in config.pods.iter().filter(|(_, pod)| pod.member.is_some()) {
                self.certificates.entry(uid.clone()).or_default();
            }
        });

        self.node.update_pods();
    }

    /// The certificate that ends first. That of a revoked pod is meant to end.
    fn earliest_certificate(&self) -> Option<Lifetime> {
        let pods = self.node.pods.borrow();
        self.certificates
            .iter()
            .filter(|(_, certificate)| !certificate.is_revoked)
            .filter_map(|(uid, _)| pods.get(uid)?.identity.lifetime())
            .min_by_key(|lifetime| lifetime.not_after)
    }

    /// Requests the certificates that are due, and returns the time of the next one.
    async fn renew(&mut self, client: &mut Client) -> Option<Instant> {
        let bundles = &self.node.bundles;

        let mut next = Vec::new();
        for (
            uid,
            Certificate {
                schedule,
                is_current,
                is_revoked,
            },
        ) in &mut self.certificates
        {
            let Some(pod) = self.node.pods.borrow().get(uid).cloned() else {
                continue;
            };

            let id = pod.access.borrow().member.id.clone();
            *is_current = pod.identity.get().is_some_and(|it| {
                *it.id() == id && (*is_current || renewal::is_current(&it, &bundles.load()))
            });
            let usable_lifetime = |is_current: bool| {
                if is_current {
                    pod.identity.lifetime()
                } else {
                    None
                }
            };

            if schedule.is_due(usable_lifetime(*is_current)) {
                let client = &mut *client;
                let sign = |csr| async move {
                    Ok(client
                        .issue(IssueRequest {
                            pod_uid: uid.clone(),
                            csr,
                        })
                        .await?
                        .into_inner()
                        .chain)
                };

                match renewal::issue(&id, bundles, sign).await {
                    Ok(identity) => {
                        schedule.succeeded(identity.lifetime());
                        pod.identity.set(identity);
                        *is_current = true;
                        *is_revoked = false;
                    }
                    Err(error) => {
                        tracing::warn!(pod = pod.name, error = %chain(&error), "cannot get a certificate, retrying");
                        schedule.failed();
                        *is_revoked = matches!(error, RenewalError::NotTrusted(PeerError::Revoked));
                    }
                }
            }

            next.push(schedule.next_check(usable_lifetime(*is_current)));
        }

        next.into_iter().min()
    }
}
