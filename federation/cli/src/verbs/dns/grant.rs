//! `dns grant` and `dns revoke`: set the clusters that may serve a global host.

use std::collections::BTreeMap;

use federation_api::federation::GrantHostRequest;
use federation_model::global_host::HostGrant;
use federation_model::{ClusterId, GlobalHost};
use serde::Serialize;

use crate::arguments::GrantArgs;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, note};

type Grants = BTreeMap<ClusterId, HostGrant>;

/// The grants of a host after a change.
#[derive(Debug, Serialize)]
pub(super) struct GrantedHost {
    host: GlobalHost,
    grants: Grants,
    revision: u64,
}

/// The grant of each cluster in the arguments.
pub(super) fn grants(arguments: &GrantArgs) -> Result<Grants, Failure> {
    let GrantArgs {
        clusters,
        order,
        weights,
    } = arguments;
    if order.len() > usize::from(u8::MAX) {
        return Err(
            Failure::new(Kind::Usage, "--order has too many clusters").hint("list at most 255")
        );
    }

    let nearest = clusters.iter().map(|cluster| (cluster, 0, None));
    let ordered = order
        .iter()
        .zip(0..=u8::MAX)
        .map(|(cluster, priority)| (cluster, priority, None));
    let weighted = weights
        .iter()
        .map(|(cluster, weight)| (cluster, 0, Some(*weight)));
    let mut grants = Grants::new();

    for (cluster, priority, weight) in nearest.chain(ordered).chain(weighted) {
        if grants
            .insert(cluster.clone(), HostGrant { priority, weight })
            .is_some()
        {
            let cause = format!("cluster {cluster} is listed twice");
            return Err(Failure::new(Kind::Usage, cause).hint("list each cluster once"));
        }
    }

    Ok(grants)
}

/// Replaces the grants of `host`.
pub(super) async fn set(
    client: &Client,
    host: GlobalHost,
    grants: Grants,
) -> Result<GrantedHost, Failure> {
    let request = GrantHostRequest {
        host: host.to_string(),
        grants: grants
            .iter()
            .map(|(cluster, grant)| (cluster.to_string(), grant.into()))
            .collect(),
    };

    let revision = client
        .call(client.admin.grant_host(&request))
        .await?
        .revision;

    Ok(GrantedHost {
        host,
        grants,
        revision,
    })
}

/// Removes the grants of `host`. It is no error if there are none, so that a script can repeat the
/// command.
pub(super) async fn revoke(client: &Client, host: GlobalHost) -> Result<GrantedHost, Failure> {
    let clusters = client.catalog(None).await?.view.clusters;
    let revoked = set(client, host.clone(), Grants::new()).await?;

    let is_granted = |pattern: &GlobalHost| {
        clusters
            .values()
            .any(|it| it.host_grants.contains_key(pattern))
    };

    if !is_granted(&host) {
        note(format_args!(
            "note: {host} had no grant; list the hosts: isthmus dns hosts"
        ));
    }

    if let Some(wildcard) = host.patterns().skip(1).find(is_granted) {
        note(format_args!(
            "note: the grant of {wildcard} applies to {host}"
        ));
    }

    Ok(revoked)
}

/// A grant in words, for example `priority 1` or `weight 3`.
pub(super) fn describe(grant: HostGrant) -> String {
    match grant {
        HostGrant {
            priority,
            weight: None,
        } => format!("priority {priority}"),
        HostGrant {
            priority: 0,
            weight: Some(weight),
        } => format!("weight {weight}"),
        HostGrant {
            priority,
            weight: Some(weight),
        } => format!("priority {priority}, weight {weight}"),
    }
}

impl Report for GrantedHost {
    fn to_text(&self) -> String {
        if self.grants.is_empty() {
            return format!("{} has no grant\n", self.host);
        }
        let mut table = Table::new(&["HOST", "CLUSTER", "GRANT"]);
        for (cluster, grant) in &self.grants {
            table.row([self.host.to_string(), cluster.to_string(), describe(*grant)]);
        }
        table.to_text() + "Show the answers: isthmus dns hosts\n"
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::arguments::{Arguments, DnsCommand, Verb};

    fn parse(flags: &str) -> Option<String> {
        let words = ["isthmus", "dns", "grant", "*.g.test"]
            .into_iter()
            .chain(flags.split_whitespace());
        let Verb::Dns(DnsCommand::Grant { grant, .. }) =
            Arguments::try_parse_from(words).ok()?.verb
        else {
            return None;
        };

        let grants = grants(&grant)
            .ok()?
            .into_iter()
            .map(|(cluster, grant)| format!("{cluster} {}", describe(grant)));
        Some(Vec::from_iter(grants).join("; "))
    }

    #[test]
    fn flags_become_grants() {
        for (flags, expected) in [
            ("--clusters b,a", Some("a priority 0; b priority 0")),
            ("--order b,a", Some("a priority 1; b priority 0")),
            ("--weights a=3,b=1", Some("a weight 3; b weight 1")),
            ("", None),
            ("--clusters=", None),
            ("--clusters a --order b", None),
            ("--order a,a", None),
            ("--weights a=0", None),
            ("--weights a", None),
        ] {
            assert_eq!(parse(flags).as_deref(), expected, "{flags}");
        }
    }
}
