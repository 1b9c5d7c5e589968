//! The answers that the name servers may give for each granted host. No I/O.

use std::collections::BTreeSet;

use agent_dns::authoritative::is_in_zone;
use federation_model::GlobalHost;
use hickory_proto::rr::Name;

use super::Problem;
use crate::verbs::dns::hosts::Host;
use crate::verbs::dns::query::to_name;

/// Replaces the `*` of a wildcard. No host can have this label, so a more specific host does not
/// cover the name.
const SAMPLE_LABEL: &str = "_check";

/// A granted host.
#[derive(Debug)]
pub(super) struct ExpectedHost {
    pub(super) host: GlobalHost,
    /// The name to ask for.
    pub(super) name: Name,
    /// The addresses and aliases of the granted clusters.
    pub(super) allowed: BTreeSet<String>,
}

/// The granted hosts of the zone that have an address. The others are problems.
pub(super) fn answers(
    hosts: &[Host],
    zone: &GlobalHost,
    problems: &mut Vec<Problem>,
) -> Vec<ExpectedHost> {
    let mut expected = Vec::new();
    for entry in hosts
        .iter()
        .filter(|it| is_in_zone(&it.host, zone) && !it.is_unpublished_wildcard())
    {
        let host = &entry.host;
        let granted = Vec::from_iter(entry.clusters.iter().filter(|it| it.grant.is_some()));
        let allowed = BTreeSet::from_iter(granted.iter().flat_map(|it| {
            let alias = it
                .alias
                .as_ref()
                .map(|alias| alias.trim_end_matches('.').to_ascii_lowercase());
            it.addresses.iter().map(ToString::to_string).chain(alias)
        }));

        if !allowed.is_empty() {
            expected.extend(sample_name(host, zone, hosts).map(|name| ExpectedHost {
                host: host.clone(),
                name,
                allowed,
            }));
        } else if !granted.is_empty() {
            let text = format!("no granted cluster has an address for {host}");
            problems.push(Problem::new(
                text,
                "show the state of its clusters: isthmus dns hosts",
            ));
        }
    }

    expected
}

/// A name in the zone that has the answers of `host`. `None` if a more specific wildcard covers the
/// whole zone.
fn sample_name(host: &GlobalHost, zone: &GlobalHost, hosts: &[Host]) -> Option<Name> {
    let Some(parent) = host.as_str().strip_prefix("*.") else {
        return Some(to_name(host));
    };

    let parent: GlobalHost = parent.parse().ok()?;
    if is_in_zone(&parent, zone) {
        return to_name(&parent).prepend_label(SAMPLE_LABEL).ok();
    }

    let below_zone: GlobalHost = format!("*.{zone}").parse().ok()?;
    let most_specific = below_zone
        .patterns()
        .find(|pattern| hosts.iter().any(|it| it.host == *pattern))?;
    if most_specific != *host {
        return None;
    }

    to_name(zone).prepend_label(SAMPLE_LABEL).ok()
}
