//! Rules for the clients of exported services.

use agent_data_plane::client_rules::{ClientCondition, ClientIdentity, ClientRule, Glob};
use wire::client_identity::Identity;

use super::{ConvertError, Problem, field};
use crate::gateway as wire;

pub(super) fn rule(from: wire::ClientRule) -> Result<ClientRule, ConvertError> {
    field::list(
        "conditions",
        from.conditions,
        usize::MAX,
        |condition: wire::ClientCondition| {
            let clients = field::list("clients", condition.clients, usize::MAX, identity)?;
            Ok(ClientCondition {
                clients,
                is_negated: condition.negated,
            })
        },
    )
}

fn identity(from: wire::ClientIdentity) -> Result<ClientIdentity, ConvertError> {
    let glob = |field, text: String| {
        Glob::try_from(text)
            .map_err(|_| ConvertError::new(field, Problem::Contradiction("has a second *")))
    };

    match from.identity {
        Some(Identity::Principal(text)) => Ok(ClientIdentity::Principal(glob("principal", text)?)),
        Some(Identity::Namespace(text)) => Ok(ClientIdentity::Namespace(glob("namespace", text)?)),
        Some(Identity::Account(wire::ServiceAccount { namespace, name })) => {
            Ok(ClientIdentity::Account { namespace, name })
        }
        // A kind that a newer agent knows: such a rule cannot be checked, and must not be ignored.
        None => Err(ConvertError::new("identity", Problem::Missing)),
    }
}

pub(super) fn rules(rules: &[ClientRule]) -> Vec<wire::ClientRule> {
    let identity = |identity: &ClientIdentity| {
        let identity = match identity.clone() {
            ClientIdentity::Principal(glob) => Identity::Principal(glob.into()),
            ClientIdentity::Namespace(glob) => Identity::Namespace(glob.into()),
            ClientIdentity::Account { namespace, name } => {
                Identity::Account(wire::ServiceAccount { namespace, name })
            }
        };

        wire::ClientIdentity {
            identity: Some(identity),
        }
    };

    let condition = |condition: &ClientCondition| wire::ClientCondition {
        clients: condition.clients.iter().map(identity).collect(),
        negated: condition.is_negated,
    };
    let rule = |rule: &ClientRule| wire::ClientRule {
        conditions: rule.iter().map(condition).collect(),
    };
    rules.iter().map(rule).collect()
}
