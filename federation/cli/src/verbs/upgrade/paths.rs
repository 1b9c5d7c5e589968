//! Checks changes of the values `connectivity` against the catalog, as `join` does.

use serde_json::Value;

use super::Change;
use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::setup::checks::warn;
use crate::setup::inbound::unusable_relays;
use crate::values::Values;

/// Other upgrades do not read the catalog, because they can be the repair of servers that are down.
pub(super) async fn check(
    connection: &ConnectionArgs,
    given: &Value,
    agents: &[Change<'_>],
) -> Result<(), Failure> {
    if given.get("connectivity").is_none_or(Value::is_null) {
        return Ok(());
    }

    let given = &Values::decode(given)?;
    let view = Client::connect(connection).await?.catalog(None).await?.view;
    for change in agents {
        let Ok(name) = Values::decode(&change.values)?.cluster.parse() else {
            continue;
        };
        unusable_relays(&name, given, &view).iter().for_each(warn);
    }

    Ok(())
}
