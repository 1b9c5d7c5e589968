//! Decides from the page of one agent replica whether connections can have survived a change. Pure.

use federation_model::view::{Enforcement, ProxyProgress};
use federation_model::{ActiveCluster, ClusterId, Revoked, ServiceId, TrustDomain};
use serde::Serialize;

/// Maximum number of proxies that a message names.
const MAX_NAMES: usize = 5;

/// A change that ends connections.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change<'a> {
    Promotion {
        service: &'a ServiceId,
        claim: &'a ActiveCluster,
        /// The cluster that was active.
        previous: &'a ClusterId,
    },
    Revocation {
        domain: &'a TrustDomain,
        /// `None` if only the removal of a CA completes the revocation.
        what: Option<&'a Revoked>,
        /// A bundle with this sequence implies the change. A rotation forgets serial numbers.
        bundle_sequence: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Closed,
    /// There is no evidence either way.
    Unverified,
    /// The gateways and proxies have closed theirs. Nothing shows whether a connection from before
    /// the manual failover still leads directly to the old primary.
    OnceDirect,
    Open(Obstacle),
}

/// Why connections can still be open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "cause", content = "proxies", rename_all = "snake_case")]
pub(crate) enum Obstacle {
    OutdatedAgent,
    OutdatedProxies(Vec<String>),
    OpenConnections(Vec<String>),
    /// Clients without a proxy have connected through kube-proxy.
    DirectClients,
}

impl<'a> Change<'a> {
    /// The service whose old primary is in this cluster.
    fn demoted_in(self, cluster: &ClusterId) -> Option<&'a ServiceId> {
        match self {
            Self::Promotion {
                service,
                claim,
                previous,
            } if cluster == previous && *cluster != claim.cluster => Some(service),
            _ => None,
        }
    }

    pub(super) fn is_part_of(self, page: &Enforcement) -> bool {
        match self {
            // A cluster that does not import the service has nothing to apply.
            Self::Promotion { service, claim, .. } => {
                let active = page.active_clusters.get(service);
                page.sequence > 0 && active.is_none_or(|active| active == claim)
            }
            Self::Revocation {
                domain,
                what,
                bundle_sequence,
            } => page.bundles.get(domain).is_some_and(|bundle| {
                bundle.sequence >= bundle_sequence
                    || what.is_some_and(|what| bundle.revoked.contains(what))
            }),
        }
    }

    /// `sequence` is a configuration of this replica that has the change.
    pub(super) fn judge(
        self,
        cluster: &ClusterId,
        page: &Enforcement,
        sequence: Option<u64>,
    ) -> Verdict {
        let Some(sequence) = sequence else {
            return Verdict::Open(Obstacle::OutdatedAgent);
        };

        let outdated = names(page, |it| it.applied_sequence < sequence);
        if !outdated.is_empty() {
            return Verdict::Open(Obstacle::OutdatedProxies(outdated));
        }

        let open = names(page, |it| {
            it.checked_sequence
                .is_some_and(|checked| checked < sequence || self.is_open_at(it))
        });
        if !open.is_empty() {
            return Verdict::Open(Obstacle::OpenConnections(open));
        }

        let demoted = self.demoted_in(cluster);
        if demoted.is_some_and(|service| page.direct_services.contains(service)) {
            Verdict::Open(Obstacle::DirectClients)
        } else if page.proxies.iter().any(|it| it.checked_sequence.is_none()) {
            Verdict::Unverified
        } else if demoted.is_some_and(|service| page.isolated_services.contains(service)) {
            Verdict::OnceDirect
        } else {
            Verdict::Closed
        }
    }

    fn is_open_at(self, proxy: &ProxyProgress) -> bool {
        match self {
            Self::Promotion { service, .. } => proxy.outdated_services.contains(service),
            Self::Revocation { .. } => proxy.is_closing,
        }
    }
}

fn names(page: &Enforcement, condition: impl Fn(&ProxyProgress) -> bool) -> Vec<String> {
    let proxies = page.proxies.iter().filter(|it| condition(it));
    let mut names = Vec::from_iter(proxies.map(|it| it.name.clone()));
    names.sort();
    names
}

impl Verdict {
    /// Whether waiting can help.
    pub(super) fn may_change(&self) -> bool {
        matches!(self, Self::Open(obstacle) if *obstacle != Obstacle::DirectClients)
    }
}

impl Obstacle {
    pub(super) fn cause(&self) -> String {
        match self {
            Self::OutdatedAgent => "a replica of the agent has not applied the change".to_owned(),
            Self::OutdatedProxies(names) => format!(
                "these proxies have not applied the change, and keep their connections: {}",
                list(names)
            ),
            Self::OpenConnections(names) => format!(
                "these Envoys have not closed their connections: {}",
                list(names)
            ),
            Self::DirectClients => {
                "clients without a proxy have connected directly to the old primary, and Kubernetes cannot close these connections".to_owned()
            }
        }
    }

    pub(super) fn next_step(&self) -> &'static str {
        match self {
            Self::OutdatedAgent => "see isthmus check, and repeat the command",
            Self::OutdatedProxies(_) => "restart them, or see isthmus check and repeat the command",
            Self::OpenConnections(_) => {
                "restart them; an Envoy closes connections after its drain time, so run a standalone Envoy with --drain-time-s 5"
            }
            Self::DirectClients => "stop or restart the pods of the old primary",
        }
    }
}

fn list(names: &[String]) -> String {
    match names.split_at_checked(MAX_NAMES) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn promotion_needs_evidence_from_each_proxy() {
        let service: ServiceId = parse("shop/db");
        let claim = ActiveCluster {
            term: 7,
            cluster: parse("west"),
        };
        let east = parse("east");
        let change = Change::Promotion {
            service: &service,
            claim: &claim,
            previous: &east,
        };

        let web = || vec!["web".to_owned()];
        let outdated = Verdict::Open(Obstacle::OutdatedProxies(web()));
        let open = Verdict::Open(Obstacle::OpenConnections(web()));
        let cases = [
            (5, Some(5), "shop/other", Verdict::Closed),
            (4, Some(4), "shop/other", outdated.clone()),
            (4, None, "shop/other", outdated),
            (5, Some(4), "shop/other", open.clone()),
            (6, Some(6), "shop/db", open),
            (5, None, "shop/other", Verdict::Unverified),
        ];
        for (applied_sequence, checked_sequence, outdated, expected) in cases {
            let proxy = ProxyProgress {
                name: "web".to_owned(),
                applied_sequence,
                checked_sequence,
                outdated_services: [parse(outdated)].into(),
                is_closing: true,
            };
            let page = Enforcement {
                proxies: vec![proxy],
                ..Enforcement::default()
            };
            assert_eq!(change.judge(&east, &page, Some(5)), expected, "{page:?}");
        }

        let direct = Enforcement {
            direct_services: [service.clone()].into(),
            ..Enforcement::default()
        };
        assert_eq!(
            [&east, &claim.cluster].map(|cluster| change.judge(cluster, &direct, Some(0))),
            [Verdict::Open(Obstacle::DirectClients), Verdict::Closed]
        );

        let isolated = Enforcement {
            isolated_services: [service.clone()].into(),
            ..Enforcement::default()
        };
        assert_eq!(
            [&east, &claim.cluster].map(|cluster| change.judge(cluster, &isolated, Some(0))),
            [Verdict::OnceDirect, Verdict::Closed]
        );
    }
}
