//! `trust status`: the CA certificates of all trust domains, and their problems.

use std::time::{Duration, SystemTime};

use federation_health::diagnostics::{Root, describe_roots, roots};
use federation_model::{Bundle, TrustDomain};
use federation_trust::bundle_set::BundleSet;
use federation_trust::ca::{CaProblem, CertificateWarning, inspect};
use federation_trust::shared_ca::clusters_with_same_ca_key;
use rustls_pki_types::CertificateDer;
use serde::Serialize;

use super::certificates::{self, CertificateRow, IntermediateRow};
use super::federate::{self, FederatedDomain};
use super::rotate::describe;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table, format_unix_seconds};

const DAY_SECONDS: i64 = 24 * 3600;

/// State of all trust domains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TrustStatus {
    /// Revision of the catalog.
    pub revision: u64,
    /// Sorted by name.
    pub domains: Vec<Domain>,
    /// The root CAs of the connected clusters, as their agents report them.
    pub roots: Vec<Root>,
    /// Federated trust domains outside the clusterset.
    pub federated: Vec<FederatedDomain>,
    /// One for each kind of certificate.
    pub certificates: Vec<CertificateRow>,
    /// One for each server, if the key of the clusterset CA is offline.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub intermediates: Vec<IntermediateRow>,
    /// The revoked users, agents and certificates of the clusterset's own trust domain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
}

/// One trust domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Domain {
    /// Name of the trust domain.
    pub trust_domain: String,
    /// Clusters that belong to the trust domain.
    pub clusters: Vec<String>,
    /// `spiffe_sequence` of the bundle.
    pub sequence: u64,
    /// `spiffe_refresh_hint` of the bundle, in seconds.
    pub refresh_hint: u32,
    /// CA certificates that may sign for the trust domain. If there are none, no certificate is
    /// trusted.
    pub authorities: Vec<Ca>,
    /// Progress of the CA rotation, if one is in progress.
    pub rotation: Option<String>,
    /// Revoked SPIFFE IDs and certificates.
    pub revoked: Vec<String>,
    /// Problems, including certificates that expire soon.
    pub warnings: Vec<String>,
}

/// A CA certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ca {
    /// Id of the CA, as in `ca inspect` and in the agent's `/status`.
    pub id: String,
    /// SHA-256 of the certificate in hex.
    pub sha256: String,
    /// Key type.
    pub key: String,
    /// A distinguished name, or `self-signed`. Known while the CA signs in a connected cluster.
    pub issuer: Option<String>,
    /// The name constraints of the CA and its issuers, or `none`. Known as long as the issuer, except
    /// for a self-signed CA, which no other party trusts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_constraints: Option<String>,
    /// Expiry time, RFC 3339.
    pub not_after: String,
    /// Whole days until the certificate expires; negative afterwards.
    pub days_left: i64,
}

/// Reads the trust domains with their rotations and federation state.
pub async fn fetch(client: &Client) -> Result<TrustStatus, Failure> {
    let mut status = report(&client.catalog(None).await?);

    let rotations = client.call(client.admin.rotations()).await?;
    for rotation in &rotations.rotations {
        let domain = status
            .domains
            .iter_mut()
            .find(|domain| domain.trust_domain == rotation.trust_domain);
        if let Some(domain) = domain {
            domain.rotation = Some(describe(rotation, rotations.leader_unix_millis));
        }
    }

    status.federated = federate::list(client).await?;

    let server = client.status().await?;
    status.certificates = certificates::rows(client, &server);
    status.intermediates = server.intermediates.iter().map(Into::into).collect();
    status.revoked = server.revoked;
    Ok(status)
}

/// Creates the report from the whole catalog, without rotations and federated domains.
pub fn report(catalog: &CatalogView) -> TrustStatus {
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(catalog.now.0);
    let clusters = |domain: &TrustDomain| {
        let members = catalog
            .view
            .clusters
            .values()
            .filter(|cluster| cluster.trust_domain == *domain);
        members.map(|cluster| cluster.id.to_string()).collect()
    };

    let bundles = catalog.view.bundles.values();
    let mut domains: Vec<Domain> = bundles
        .map(|bundle| Domain::new(bundle, clusters(&bundle.trust_domain), now))
        .collect();
    let view = &catalog.view;
    let cluster_bundles = view
        .clusters
        .values()
        .filter_map(|cluster| Some((&cluster.id, view.bundles.get(&cluster.trust_domain)?)));

    for group in clusters_with_same_ca_key(cluster_bundles) {
        let group: Vec<String> = group.iter().map(ToString::to_string).collect();
        for domain in domains
            .iter_mut()
            .filter(|domain| domain.clusters.iter().any(|one| group.contains(one)))
        {
            domain.warnings.push(format!(
                "clusters {} use the same CA key, so each can issue certificates for the others",
                group.join(", ")
            ));
        }
    }

    let issuers = catalog
        .diagnostics
        .iter()
        .filter_map(|(cluster, it)| Some((cluster, it.ca_issuer.as_ref()?)));
    for (cluster, issuer) in issuers.clone() {
        let own = domains
            .iter_mut()
            .filter(|it| it.clusters.contains(&cluster.to_string()));
        for ca in own
            .flat_map(|it| &mut it.authorities)
            .filter(|ca| ca.id == issuer.ca)
        {
            ca.issuer = Some(issuer.name().to_owned());
            ca.name_constraints = issuer.describe_name_constraints().map(str::to_owned);
        }
    }

    TrustStatus {
        revision: view.revision.0,
        domains,
        roots: roots(issuers),
        federated: Vec::new(),
        certificates: Vec::new(),
        intermediates: Vec::new(),
        revoked: Vec::new(),
    }
}

impl Domain {
    fn new(bundle: &Bundle, clusters: Vec<String>, now: SystemTime) -> Self {
        let (_, unusable) = BundleSet::from_bundles([bundle]);
        let mut warnings: Vec<String> = unusable
            .into_iter()
            .map(|(_, problem)| problem.to_string())
            .collect();

        if bundle.authorities.is_empty() {
            warnings.push(
                "no CA certificate; certificates of this trust domain are not trusted".to_owned(),
            );
        }

        let now_seconds = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .map_or(0, |since| since.as_secs());

        let mut authorities = Vec::new();
        for ca in &bundle.authorities {
            let Ok(info) = inspect(&CertificateDer::from(ca.0.as_slice()), now) else {
                continue;
            };

            // `BundleSet` has reported all other problems.
            let id = info.ca_id.map(|id| id.to_string()).unwrap_or_default();
            let expiry = info.warnings.iter().filter(|warning| is_expiry(warning));
            warnings.extend(expiry.map(|warning| format!("CA {id}: {warning}")));

            authorities.push(Ca {
                not_after: format_unix_seconds(info.lifetime.not_after),
                days_left: info
                    .lifetime
                    .not_after
                    .saturating_sub_unsigned(now_seconds)
                    .div_euclid(DAY_SECONDS),
                sha256: info.sha256,
                id,
                key: info.key,
                issuer: None,
                name_constraints: None,
            });
        }

        Self {
            trust_domain: bundle.trust_domain.to_string(),
            clusters,
            sequence: bundle.sequence,
            refresh_hint: bundle.refresh_hint,
            authorities,
            rotation: None,
            revoked: bundle.revoked.iter().map(ToString::to_string).collect(),
            warnings,
        }
    }
}

fn is_expiry(warning: &CertificateWarning) -> bool {
    matches!(
        warning,
        CertificateWarning::ExpiresSoon
            | CertificateWarning::Ca(CaProblem::Expired | CaProblem::NotYetValid)
    )
}

impl Report for TrustStatus {
    fn to_text(&self) -> String {
        if self.domains.is_empty() && self.federated.is_empty() && self.revoked.is_empty() {
            return "No trust domains found. A cluster's trust domain appears when its agent publishes its CA.\n"
                .to_owned();
        }

        let table = ca_table(&self.domains);
        let mut warnings = String::new();
        for domain in &self.domains {
            for warning in &domain.warnings {
                warnings.push_str(&format!("  {}: {warning}\n", domain.trust_domain));
            }
        }

        let mut text = if warnings.is_empty() {
            table.to_text()
        } else {
            format!("Needs attention:\n{warnings}\n{}", table.to_text())
        };

        if let Some(roots) = describe_roots(&self.roots) {
            text.push_str(&format!("\n{roots}\n"));
        }

        if !self.certificates.is_empty() {
            text.push('\n');
            text.push_str(&certificates::to_text(&self.certificates));
        }

        if !self.intermediates.is_empty() {
            text.push('\n');
            text.push_str(&certificates::intermediates_to_text(&self.intermediates));
        }

        let rotations: Vec<String> = self
            .domains
            .iter()
            .filter_map(|d| d.rotation.clone())
            .collect();

        let revoked: Vec<String> = self
            .domains
            .iter()
            .flat_map(|d| d.revoked.clone())
            .chain(self.revoked.clone())
            .collect();

        let federated: Vec<String> = self
            .federated
            .iter()
            .map(FederatedDomain::describe)
            .collect();

        for (title, lines) in [
            ("Name constraints", name_constraints(&self.domains)),
            ("CA rotations", rotations),
            ("Revoked", revoked),
            ("Federated trust domains", federated),
        ] {
            if !lines.is_empty() {
                text.push_str(&format!("\n{title}:\n  {}\n", lines.join("\n  ")));
            }
        }

        text
    }
}

/// One line for each CA whose name constraints are known.
fn name_constraints(domains: &[Domain]) -> Vec<String> {
    let mut lines = Vec::new();
    for domain in domains {
        let known = domain
            .authorities
            .iter()
            .flat_map(|ca| &ca.name_constraints);
        lines.extend(known.map(|text| format!("{}: {text}", domain.trust_domain)));
    }
    lines
}

/// One row for each CA, and for each trust domain without a CA.
fn ca_table(domains: &[Domain]) -> Table {
    let mut table = Table::new(&[
        "TRUST DOMAIN",
        "CLUSTERS",
        "SEQUENCE",
        "CA",
        "KEY",
        "EXPIRES",
        "DAYS LEFT",
        "ISSUER",
    ]);

    for domain in domains {
        let first_cells = || {
            [
                domain.trust_domain.clone(),
                domain.clusters.join(","),
                domain.sequence.to_string(),
            ]
        };

        if domain.authorities.is_empty() {
            table.row(
                first_cells()
                    .into_iter()
                    .chain([const { String::new() }; 5]),
            );
        }

        for ca in &domain.authorities {
            table.row(first_cells().into_iter().chain([
                ca.id.clone(),
                ca.key.clone(),
                ca.not_after.clone(),
                ca.days_left.to_string(),
                ca.issuer.clone().unwrap_or_default(),
            ]));
        }
    }

    table
}

#[cfg(test)]
mod tests {
    use federation_model::bundle::CaCertificate;
    use federation_model::{Item, UnixMillis};
    use federation_trust::{DomainCa, Lifetime};

    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn catalog(domain: &str, authorities: Vec<CaCertificate>) -> CatalogView {
        let mut catalog = CatalogView {
            now: UnixMillis(NOW.unsigned_abs() * 1_000),
            ..CatalogView::default()
        };

        catalog.view.upsert(Item::Bundle(Bundle::new(
            domain.parse().unwrap(),
            authorities,
            3,
            300,
        )));
        catalog
    }

    /// A CA certificate of east.lab that expires in so many seconds.
    fn expires_in(seconds: i64) -> CaCertificate {
        let lifetime = Lifetime {
            not_before: NOW - 900 * DAY_SECONDS,
            not_after: NOW + seconds,
        };
        DomainCa::create(&"east.lab".parse().unwrap(), lifetime)
            .unwrap()
            .ca_certificate()
    }

    #[test]
    fn issuer_and_shared_root_are_shown() {
        let mut catalog = catalog("east.lab", vec![expires_in(100 * DAY_SECONDS)]);
        let mut east = federation_model::testing::cluster("east");
        east.trust_domain = "east.lab".parse().unwrap();
        catalog.view.upsert(Item::Cluster(east));

        let issuer = federation_health::diagnostics::CaIssuer {
            ca: report(&catalog).domains[0].authorities[0].id.clone(),
            issuer: "CN=Issuing".to_owned(),
            root: "CN=Root".to_owned(),
            root_key_id: "01".to_owned(),
            name_constraints: Some(String::new()),
        };
        for cluster in ["east", "west"] {
            let reported = catalog
                .diagnostics
                .entry(cluster.parse().unwrap())
                .or_default();
            reported.ca_issuer = Some(issuer.clone());
        }

        let text = report(&catalog).to_text();
        assert!(text.contains("  CN=Issuing\n"), "{text}");
        assert!(
            text.contains("Name constraints:\n  east.lab: none\n"),
            "{text}"
        );
        assert!(
            text.contains("Clusters east, west share the root CA CN=Root."),
            "{text}"
        );
    }

    #[test]
    fn ca_expiry_is_reported_60_days_ahead() {
        let status = |seconds| {
            let report = report(&catalog("east.lab", vec![expires_in(seconds)]));
            let text = report.to_text();
            (
                report.domains[0].authorities[0].days_left,
                text.contains("expires soon"),
                text.contains("has expired"),
            )
        };

        assert_eq!(status(61 * DAY_SECONDS), (61, false, false));
        assert_eq!(status(59 * DAY_SECONDS), (59, true, false));
        assert_eq!(status(-1), (-1, false, true));
    }

    #[test]
    fn trust_status_reports_missing_damaged_and_misplaced_cas() {
        let warnings = |authorities| {
            report(&catalog("east.lab", authorities)).domains[0]
                .warnings
                .clone()
        };

        assert_eq!(
            warnings(vec![]),
            ["no CA certificate; certificates of this trust domain are not trusted"]
        );
        assert_eq!(
            warnings(vec![CaCertificate(vec![0])]),
            ["CA certificate is malformed"]
        );
        assert_eq!(warnings(vec![expires_in(99 * DAY_SECONDS)]), [""; 0]);

        let misplaced = report(&catalog("west.lab", vec![expires_in(99 * DAY_SECONDS)])).to_text();
        assert!(
            misplaced
                .starts_with("Needs attention:\n  west.lab: CA certificate belongs to another"),
            "{misplaced}"
        );
    }
}
