//! Validates one message of a publish stream and turns it into a command or a refusal.
//!
//! Commands name the cluster of the caller's certificate. A message that names another cluster is
//! refused.

use federation_api::UNKNOWN_BASE;
use federation_api::convert::export::check_size;
use federation_api::convert::registration::registration;
use federation_api::federation as wire;
use federation_api::federation::subject::Subject;
use federation_model::command::Registration;
use federation_model::{
    Bundle, ClusterId, Command, Export, ExportPatch, Generation, HistoryPosition, InstanceId,
    Rejection, ServiceId, SessionNumber, TrustDomain,
};

use super::versions::Versions;
use crate::limits::LimitExceeded;
use crate::services::trust_domains::may_own;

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
    Hello {
        item: Item,
        registration: Registration,
        /// Where the view of the agent is, if it has one.
        position: Option<HistoryPosition>,
    },
    /// Commit a command, or in its place a patch with the same effect.
    Command {
        item: Item,
        command: Command,
        patch: Option<Box<Command>>,
    },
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
        Self {
            reason: rejection.reason(),
            message: rejection.to_string(),
            exceeded: None,
        }
    }
}

impl From<LimitExceeded> for Refusal {
    fn from(exceeded: LimitExceeded) -> Self {
        let reason = exceeded.quota.reason();
        let message = exceeded.to_string();
        Self {
            reason,
            message,
            exceeded: Some(exceeded),
        }
    }
}

impl Session {
    fn put_export(&self, export: Export) -> Command {
        Command::PutExport {
            instance: self.instance.clone(),
            session: self.number,
            export: export.into(),
        }
    }

    /// The command that removes an export.
    pub(super) fn remove_export(&self, service: ServiceId, generation: Generation) -> Command {
        let Self {
            cluster,
            instance,
            number: session,
        } = self.clone();

        Command::RemoveExport {
            cluster,
            instance,
            session,
            service,
            generation,
        }
    }
}

impl Action {
    pub(super) fn command(&self) -> Option<&Command> {
        match self {
            Self::Command { command, .. } => Some(command),
            Self::Hello { .. } | Self::Refused { .. } | Self::Offer(_) | Self::Sync => None,
        }
    }

    /// What goes into the Raft log.
    pub(super) fn proposal(&self) -> Option<&Command> {
        match self {
            Self::Command {
                patch: Some(patch), ..
            } => Some(patch.as_ref()),
            other => other.command(),
        }
    }

    /// The service of an export or a withdrawal.
    pub(super) fn service(&self) -> Option<ServiceId> {
        let (Self::Command { item, .. } | Self::Refused { item, .. }) = self else {
            return None;
        };
        let Subject::Export(service) = &item.subject else {
            return None;
        };
        service.clone().try_into().ok()
    }

    /// Leaves an export with the counts of its endpoints. Returns whether it had a list.
    pub(super) fn drop_endpoint_list(&mut self) -> bool {
        let Self::Command {
            command: Command::PutExport { export, .. },
            ..
        } = self
        else {
            return false;
        };
        export.endpoint_list.take().is_some()
    }

    fn of<E: std::error::Error + 'static>(item: Item, command: Result<Command, E>) -> Self {
        match command {
            Ok(command) => Self::Command {
                item,
                command,
                patch: None,
            },
            Err(error) => Self::invalid(item, &error),
        }
    }

    fn invalid(item: Item, error: &(dyn std::error::Error + 'static)) -> Self {
        let message = federation_kit::exit::chain(error).to_string();
        Self::Refused {
            item,
            refusal: Refusal {
                reason: INVALID,
                message,
                exceeded: None,
            },
        }
    }

    fn rejected(item: Item, rejection: &Rejection) -> Self {
        Self::Refused {
            item,
            refusal: Refusal::from(rejection),
        }
    }
}

pub(super) fn hello(
    cluster: &ClusterId,
    clusterset: &TrustDomain,
    hello: wire::Registration,
) -> Action {
    let echo = wire::Registration {
        instance: hello.instance.clone(),
        ..wire::Registration::default()
    };
    let item = Item {
        subject: Subject::Hello(echo),
        generation: 0,
    };

    let position = hello.position.map(Into::into);
    match registration(cluster.clone(), hello) {
        Ok(valid) if !may_own(cluster, clusterset, &valid.trust_domain) => {
            let cluster = cluster.clone();
            let trust_domain = valid.trust_domain;
            Action::rejected(
                item,
                &Rejection::NotOwner {
                    cluster,
                    trust_domain,
                },
            )
        }
        Ok(registration) => Action::Hello {
            item,
            registration,
            position,
        },
        Err(error) => Action::invalid(item, &error),
    }
}

pub(super) fn put(session: &Session, put: wire::Export) -> Action {
    match own_export(session, put) {
        Ok((item, put)) => Action::of(
            item,
            Export::try_from(put).map(|export| session.put_export(export)),
        ),
        Err(refused) => *refused,
    }
}

pub(super) fn patch(
    session: &Session,
    mut patch: wire::ExportPatch,
    versions: &Versions,
) -> Action {
    let (item, export) = match own_export(session, patch.export.take().unwrap_or_default()) {
        Ok(checked) => checked,
        Err(refused) => return *refused,
    };
    let base = Generation(patch.base_generation);

    let patch = ExportPatch::try_from(wire::ExportPatch {
        export: Some(export),
        ..patch
    });

    let Some(export) = patch
        .map(|patch| versions.resolve(base, &patch))
        .transpose()
    else {
        let message = format!(
            "the server does not have generation {base} of the export; put the whole export"
        );

        return Action::Refused {
            item,
            refusal: Refusal {
                reason: UNKNOWN_BASE,
                message,
                exceeded: None,
            },
        };
    };

    // Patches could otherwise add up to an export that no message can carry.
    let export = export.and_then(|export| check_size(&(&export).into()).map(|()| export));
    Action::of(item, export.map(|export| session.put_export(export)))
}

/// Sets the cluster of an export. Refuses an export that names another one.
fn own_export(
    session: &Session,
    export: wire::Export,
) -> Result<(Item, wire::Export), Box<Action>> {
    let cluster = &session.cluster;
    let subject = Subject::Export(export.service.clone().unwrap_or_default());
    let item = Item {
        subject,
        generation: export.generation,
    };

    if !export.cluster.is_empty() && export.cluster != cluster.as_str() {
        let message = format!("cluster {cluster} may not export for another cluster");
        let refusal = Refusal {
            reason: "foreign_cluster",
            message,
            exceeded: None,
        };
        return Err(Action::Refused { item, refusal }.into());
    }

    Ok((
        item,
        wire::Export {
            cluster: cluster.to_string(),
            ..export
        },
    ))
}

pub(super) fn remove(session: &Session, remove: wire::RemoveExport) -> Action {
    let service = remove.service.unwrap_or_default();
    let item = Item {
        subject: Subject::Export(service.clone()),
        generation: remove.generation,
    };

    let service = ServiceId::try_from(service);
    Action::of(
        item,
        service.map(|service| session.remove_export(service, Generation(remove.generation))),
    )
}

pub(super) fn bundle(session: &Session, bundle: wire::Bundle) -> Action {
    let item = Item {
        subject: Subject::Bundle(bundle.trust_domain.clone()),
        generation: 0,
    };

    let Session {
        cluster,
        instance,
        number: session,
    } = session.clone();

    let bundle = Bundle::try_from(bundle);

    Action::of(
        item,
        bundle.map(|bundle| Command::PutBundle {
            cluster,
            instance,
            session,
            bundle,
        }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_for_another_cluster_is_refused() {
        let session = Session {
            cluster: "east".parse().unwrap(),
            instance: "0123456789abcdef0123456789abcdef".parse().unwrap(),
            number: SessionNumber(1),
        };

        let foreign = wire::Export {
            cluster: "west".to_owned(),
            ..wire::Export::default()
        };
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
