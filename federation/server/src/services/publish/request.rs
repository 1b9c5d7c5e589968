//! Validates one message of a publish stream and turns it into a command or a refusal.
//!
//! Commands name the cluster of the caller's certificate. A message that names another cluster is refused.

use federation_api::convert::registration::registration;
use federation_api::federation as wire;
use federation_api::federation::subject::Subject;
use federation_model::command::Registration;
use federation_model::{
    Bundle, ClusterId, Command, Export, Generation, InstanceId, Rejection, ServiceId, SessionNumber,
    TrustDomain,
};

use crate::limits::LimitExceeded;

/// The open session of a publish stream.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub(super) cluster: ClusterId,
    pub(super) instance: InstanceId,
    pub(super) number: SessionNumber,
}

/// The item that a response refers to.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) subject: Subject,
    pub(super) generation: u64,
}

/// Why an item is refused.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) reason: &'static str,
    pub(super) message: String,
    /// Set if a limit is the reason.
    pub(super) exceeded: Option<LimitExceeded>,
}

/// What to do for a message.
#[derive(Debug)]
pub(super) enum Action {
    /// Open the session, or update its registration.
    Hello { item: Item, registration: Registration },
    /// Commit a command.
    Command { item: Item, command: Command },
    /// Refuse the item; the stream continues.
    Refused { item: Item, refusal: Refusal },
    /// Compare an offer with the catalog.
    Offer(wire::Offer),
    /// Remove the exports that the agent did not list.
    Sync,
}

/// Reason code of a message that cannot become a command.
const INVALID: &str = "invalid";

impl From<&Rejection> for Refusal {
    fn from(rejection: &Rejection) -> Self {
        Self { reason: rejection.reason(), message: rejection.to_string(), exceeded: None }
    }
}

impl From<LimitExceeded> for Refusal {
    fn from(exceeded: LimitExceeded) -> Self {
        let (reason, message) = (exceeded.quota.reason(), exceeded.to_string());
        Self { reason, message, exceeded: Some(exceeded) }
    }
}

impl Session {
    /// The command that removes an export.
    pub(super) fn remove_export(&self, service: ServiceId, generation: Generation) -> Command {
        let Self { cluster, instance, number: session } = self.clone();
        Command::RemoveExport { cluster, instance, session, service, generation }
    }
}

impl Action {
    pub(super) fn command(&self) -> Option<&Command> {
        match self {
            Self::Command { command, .. } => Some(command),
            Self::Hello { .. } | Self::Refused { .. } | Self::Offer(_) | Self::Sync => None,
        }
    }

    fn of<E: std::error::Error + 'static>(item: Item, command: Result<Command, E>) -> Self {
        match command {
            Ok(command) => Self::Command { item, command },
            Err(error) => Self::invalid(item, &error),
        }
    }

    fn invalid(item: Item, error: &(dyn std::error::Error + 'static)) -> Self {
        let message = federation_kit::exit::chain(error).to_string();
        Self::Refused { item, refusal: Refusal { reason: INVALID, message, exceeded: None } }
    }

    fn rejected(item: Item, rejection: &Rejection) -> Self {
        Self::Refused { item, refusal: Refusal::from(rejection) }
    }
}

pub(super) fn hello(cluster: &ClusterId, clusterset: &TrustDomain, hello: wire::Registration) -> Action {
    let echo = wire::Registration { instance: hello.instance.clone(), ..wire::Registration::default() };
    let item = Item { subject: Subject::Hello(echo), generation: 0 };
    match registration(cluster.clone(), hello) {
        Ok(valid) if !may_own(cluster, clusterset, &valid.trust_domain) => {
            let (cluster, trust_domain) = (cluster.clone(), valid.trust_domain);
            Action::rejected(item, &Rejection::NotOwner { cluster, trust_domain })
        }
        Ok(registration) => Action::Hello { item, registration },
        Err(error) => Action::invalid(item, &error),
    }
}

/// Whether `cluster` may own trust domain `domain`. Below the clusterset's domain the last label must be the cluster's
/// name. Any other domain belongs to the first cluster that registers it; the replicas check that.
fn may_own(cluster: &ClusterId, clusterset: &TrustDomain, domain: &TrustDomain) -> bool {
    if domain == clusterset {
        return false;
    }
    let below = domain.as_str().strip_suffix(clusterset.as_str()).and_then(|rest| rest.strip_suffix('.'));
    match below {
        None => true,
        Some(below) => below.rsplit('.').next() == Some(cluster.as_str()),
    }
}

pub(super) fn put(session: &Session, mut put: wire::Export) -> Action {
    let cluster = &session.cluster;
    let subject = Subject::Export(put.service.clone().unwrap_or_default());
    let item = Item { subject, generation: put.generation };
    if !put.cluster.is_empty() && put.cluster != cluster.as_str() {
        let message = format!("cluster {cluster} may not export for another cluster");
        return Action::Refused {
            item,
            refusal: Refusal { reason: "foreign_cluster", message, exceeded: None },
        };
    }
    put.cluster = cluster.to_string();
    let (instance, session) = (session.instance.clone(), session.number);
    let export = Export::try_from(put).map(Box::new);
    Action::of(item, export.map(|export| Command::PutExport { instance, session, export }))
}

pub(super) fn remove(session: &Session, remove: wire::RemoveExport) -> Action {
    let service = remove.service.unwrap_or_default();
    let item = Item { subject: Subject::Export(service.clone()), generation: remove.generation };
    let service = ServiceId::try_from(service);
    Action::of(item, service.map(|service| session.remove_export(service, Generation(remove.generation))))
}

pub(super) fn bundle(session: &Session, bundle: wire::Bundle) -> Action {
    let item = Item { subject: Subject::Bundle(bundle.trust_domain.clone()), generation: 0 };
    let Session { cluster, instance, number: session } = session.clone();
    let bundle = Bundle::try_from(bundle);
    Action::of(item, bundle.map(|bundle| Command::PutBundle { cluster, instance, session, bundle }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_owns_its_subdomain_or_an_external_domain() {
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
        let (east, lab) = ("east".parse().unwrap(), "lab".parse().unwrap());
        for (domain, allowed) in cases {
            assert_eq!(may_own(&east, &lab, &domain.parse().unwrap()), allowed, "{domain}");
        }
    }

    #[test]
    fn export_for_another_cluster_is_refused() {
        let session = Session {
            cluster: "east".parse().unwrap(),
            instance: "0123456789abcdef0123456789abcdef".parse().unwrap(),
            number: SessionNumber(1),
        };
        let foreign = wire::Export { cluster: "west".to_owned(), ..wire::Export::default() };
        let action = put(&session, foreign);
        assert!(
            matches!(&action, Action::Refused { refusal, .. } if refusal.reason == "foreign_cluster"),
            "{action:?}"
        );
        let action = put(&session, wire::Export::default());
        assert!(
            matches!(&action, Action::Refused { refusal, .. } if refusal.reason == "invalid"),
            "{action:?}"
        );
    }
}
