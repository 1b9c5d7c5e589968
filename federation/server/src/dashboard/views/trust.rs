//! Trust domains with their CAs, CA rotations, revocations and federated trust domains.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use federation_health::diagnostics::{CaIssuer, describe_roots, roots};
use federation_model::ClusterId;
use federation_model::rotation::{RotationTarget, Step};
use federation_model::{Bundle, Cluster, Lease, Relationship, Rotation, State, TrustDomain};
use federation_trust::BundleSet;
use federation_trust::ca::inspect;
use rustls::pki_types::CertificateDer;
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// The trust page.
#[derive(Debug, Serialize)]
pub(super) struct Trust {
    /// Expiry of the clusterset CA.
    own: Vec<(&'static str, i64)>,
    /// Says which clusters share a root CA.
    roots: Option<String>,
    domains: Vec<Domain>,
    /// Federated trust domains.
    federated: Vec<FederatedDomain>,
}

/// One trust domain.
#[derive(Debug, Serialize)]
struct Domain {
    trust_domain: String,
    clusters: Vec<String>,
    sequence: u64,
    authorities: Vec<Ca>,
    rotation: Option<Progress>,
    revoked: Vec<String>,
    problems: Vec<String>,
}

/// A CA of the domain.
#[derive(Debug, Serialize)]
struct Ca {
    id: String,
    key: String,
    /// As its agent reports it, while the CA signs.
    issuer: Option<String>,
    /// Start of its validity, in seconds since 1970.
    from: i64,
    until: i64,
}

/// Progress of a CA rotation.
#[derive(Debug, Serialize)]
struct Progress {
    /// All steps, in their order.
    steps: [&'static str; 6],
    /// Index of the present step.
    at: usize,
    given_up: bool,
    since: u64,
    /// Clusters that have not confirmed the step. Empty: the rotating cluster has to act.
    waits_for: Vec<PendingCluster>,
}

#[derive(Debug, Serialize)]
struct PendingCluster {
    cluster: String,
    /// Whether it is connected. The rotation waits until it is, or until an operator excludes it.
    alive: bool,
}

#[derive(Debug, Serialize)]
struct FederatedDomain {
    trust_domain: String,
    endpoint: String,
    profile: &'static str,
    fetched: Option<u64>,
    problem: Option<String>,
}

const STEPS: [Step; 6] = [
    Step::Requested,
    Step::Announced,
    Step::Distributed,
    Step::Active,
    Step::Retiring,
    Step::Removed,
];

pub(super) fn trust(snapshot: &DashboardSnapshot) -> Trust {
    let state = &snapshot.state;
    let mut owners: BTreeMap<&TrustDomain, Vec<String>> = BTreeMap::new();
    for cluster in state.clusters() {
        owners
            .entry(&cluster.trust_domain)
            .or_default()
            .push(cluster.id.to_string());
    }

    let reports = snapshot.live.last_of_connected_clusters().into_iter();
    let issuers: BTreeMap<ClusterId, CaIssuer> = reports
        .filter_map(|(cluster, report)| Some((cluster, report.diagnostics.ca_issuer.clone()?)))
        .collect();

    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(snapshot.now.0);
    let domain = |bundle: Bundle| {
        let clusters = owners
            .get(&bundle.trust_domain)
            .cloned()
            .unwrap_or_default();
        let mut domain = Domain::of(state, &bundle, clusters, now);
        domain.add_issuers(&issuers);
        domain
    };

    let to_federated_domain = |(domain, relationship): (&TrustDomain, &Relationship)| {
        let fetch = snapshot.fetches.get(domain).cloned().unwrap_or_default();
        FederatedDomain {
            trust_domain: domain.to_string(),
            endpoint: relationship.endpoint.to_string(),
            profile: relationship.profile.name(),
            fetched: fetch.at.map(|at| at.0),
            problem: fetch.problem,
        }
    };

    Trust {
        own: snapshot.server.certificates.clone(),
        roots: describe_roots(&roots(&issuers)),
        domains: state.bundles().map(domain).collect(),
        federated: state
            .relationships()
            .iter()
            .map(to_federated_domain)
            .collect(),
    }
}

impl Domain {
    fn add_issuers(&mut self, issuers: &BTreeMap<ClusterId, CaIssuer>) {
        let own = self
            .clusters
            .iter()
            .filter_map(|name| issuers.get(&name.parse::<ClusterId>().ok()?));
        for issuer in own {
            for ca in self.authorities.iter_mut().filter(|ca| ca.id == issuer.ca) {
                ca.issuer = Some(issuer.name().to_owned());
            }
        }
    }

    fn of(state: &State, bundle: &Bundle, clusters: Vec<String>, now: SystemTime) -> Self {
        let (_, unusable) = BundleSet::from_bundles([bundle]);
        let mut problems: Vec<String> = unusable
            .into_iter()
            .map(|(_, problem)| problem.to_string())
            .collect();

        if bundle.authorities.is_empty() {
            problems
                .push("the domain has no CA, so none of its certificates are trusted".to_owned());
        }

        let authorities = bundle.authorities.iter().filter_map(|authority| {
            let ca = inspect(&CertificateDer::from(authority.0.as_slice()), now).ok()?;
            Some(Ca {
                id: ca.ca_id?.to_string(),
                key: ca.key,
                issuer: None,
                from: ca.lifetime.not_before,
                until: ca.lifetime.not_after,
            })
        });

        Self {
            trust_domain: bundle.trust_domain.to_string(),
            clusters,
            sequence: bundle.sequence,
            authorities: authorities.collect(),
            rotation: state
                .rotations()
                .get(&bundle.trust_domain)
                .map(|rotation| progress(state, rotation)),
            revoked: bundle.revoked.iter().map(ToString::to_string).collect(),
            problems,
        }
    }
}

fn progress(state: &State, rotation: &Rotation) -> Progress {
    let to_pending = |cluster: &Cluster| PendingCluster {
        cluster: cluster.id.to_string(),
        alive: matches!(cluster.lease, Lease::Held { .. }),
    };

    Progress {
        steps: STEPS.map(Step::name),
        at: STEPS
            .iter()
            .position(|step| *step == rotation.progress.step)
            .unwrap_or_default(),
        given_up: rotation.progress.target == RotationTarget::Old,
        since: rotation.at.0,
        waits_for: state.pending_clusters(rotation).map(to_pending).collect(),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::bundle::CaCertificate;
    use federation_model::{Command, Operator, SessionNumber};
    use federation_trust::{DomainCa, Lifetime};

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn domains_show_their_cas_and_rotation() {
        let mut clusterset = TestState::new(&["east", "west"]);
        let lifetime = Lifetime {
            not_before: 0,
            not_after: 9_000,
        };
        let made = DomainCa::create(&"west.lab".parse().unwrap(), lifetime)
            .unwrap()
            .ca_certificate();

        for (cluster, authority) in [("east", CaCertificate(vec![0])), ("west", made)] {
            clusterset.apply(Command::PutBundle {
                cluster: cluster.parse().unwrap(),
                instance: "0".repeat(32).parse().unwrap(),
                session: SessionNumber(0),
                bundle: Bundle::new(
                    format!("{cluster}.lab").parse().unwrap(),
                    vec![authority],
                    1,
                    60,
                ),
            });
        }

        let cluster = "west".parse().unwrap();
        let by = Operator::from_certificate("ana");
        clusterset.apply(Command::Rotate {
            cluster,
            sequence: 1,
            without: Default::default(),
            by,
        });

        let trust = trust(&clusterset.snapshot());
        let [east, west] = trust.domains.as_slice() else {
            panic!("{trust:?}")
        };

        assert_eq!(
            (east.authorities.len(), east.problems.len()),
            (0, 1),
            "an unreadable CA is reported"
        );
        assert_eq!(
            (west.clusters.as_slice(), west.authorities[0].until),
            (&["west".to_owned()][..], 9_000)
        );

        let rotation = west.rotation.as_ref().unwrap();
        assert_eq!(
            (rotation.steps[rotation.at], rotation.waits_for.len()),
            ("requested", 0)
        );
    }
}
