//! Certificates that expire soon: the clusterset CA, the certificate of this server, and the CAs of
//! the clusters.

use std::time::SystemTime;

use federation_api::federation as wire;
use federation_kit::expiry::remaining;
use federation_model::{State, TrustDomain, UnixMillis};
use federation_raft::Node;
use federation_trust::BundleSet;
use federation_trust::lifetime::system_time;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use crate::trust::Trust;

/// Certificates with less than this many seconds left are reported to operators.
const SOON_SECONDS: i64 = 48 * 3_600;

/// When the signing CA of each cluster expires.
fn cluster_cas(state: &State) -> Vec<(String, SystemTime)> {
    let expires = |domain: &TrustDomain| {
        let bundle = state.bundle(domain)?;
        let (bundles, _) = BundleSet::from_bundles([bundle]);
        bundles
            .get(domain)?
            .first()
            .map(|signer| system_time(signer.lifetime().not_after))
    };

    let of_cluster = |cluster: &federation_model::Cluster| {
        Some((cluster.id.to_string(), expires(&cluster.trust_domain)?))
    };
    state.clusters().filter_map(of_cluster).collect()
}

/// Whether a certificate should have been renewed: half of the time between `renew_at` and `until`
/// is over.
fn overdue(renew_at: SystemTime, until: SystemTime, now: SystemTime) -> bool {
    let margin = until.duration_since(renew_at).unwrap_or_default();
    now >= renew_at + margin / 2
}

/// When the CA of each cluster expires, in seconds since 1970.
pub(crate) fn cluster_ca_expiry(state: &State) -> Vec<(String, i64)> {
    cluster_cas(state)
        .into_iter()
        .map(|(cluster, until)| (cluster, seconds(until)))
        .collect()
}

/// When the clusterset CA expires, and this server's certificate if its renewal is overdue, in
/// seconds since 1970.
///
/// The names are part of the API: clients print them.
pub(crate) fn own_expiry(trust: &Trust) -> Vec<(&'static str, i64)> {
    let now = SystemTime::now();
    let server = trust
        .identity()
        .get()
        .filter(|own| overdue(own.renew_at(), own.not_after(), now));

    let server = server.map(|own| ("certificate of this server", own.not_after()));
    let ca = ("authority of the clusterset", trust.ca_not_after());
    std::iter::once(ca)
        .chain(server)
        .map(|(what, until)| (what, seconds(until)))
        .collect()
}

/// The certificates that expire soon or have expired, with the seconds left.
pub(crate) fn expiring(
    own: &[(&str, i64)],
    clusters: &[(String, i64)],
    now: UnixMillis,
) -> Vec<(String, i64)> {
    let now = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
    let clusters = clusters
        .iter()
        .map(|(cluster, until)| (format!("authority of {cluster}"), *until));
    let all = own
        .iter()
        .map(|(what, until)| ((*what).to_owned(), *until))
        .chain(clusters);

    all.map(|(what, until)| (what, until.saturating_sub(now)))
        .filter(|(_, left)| *left < SOON_SECONDS)
        .collect()
}

fn seconds(until: SystemTime) -> i64 {
    until
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| {
            i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
        })
}

/// The certificates that expire soon or have expired, for the Admin service.
#[must_use]
pub fn expiring_certificates(node: &Node, trust: &Trust) -> Vec<wire::EndingCertificate> {
    let clusters = node.read(|state, _| cluster_ca_expiry(state));
    let now = UnixMillis(seconds(SystemTime::now()).unsigned_abs() * 1_000);
    let to_wire = |(what, remaining_seconds)| wire::EndingCertificate {
        what,
        remaining_seconds,
    };

    expiring(&own_expiry(trust), &clusters, now)
        .into_iter()
        .map(to_wire)
        .collect()
}

/// `isthmus_cluster_authority_remaining_seconds{cluster}`, for registered clusters only.
#[derive(Debug)]
pub struct CaExpiryCollector(pub Node);

impl Collector for CaExpiryCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let name = "isthmus_cluster_authority_remaining";
        let help = "Remaining lifetime of a cluster's CA certificate";
        let mut family =
            encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
        for (cluster, until) in self.0.read(|state, _| cluster_cas(state)) {
            let labels = [("cluster", cluster.as_str())];
            ConstGauge::new(remaining(until)).encode(family.encode_family(&labels)?)?;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn renewal_is_overdue_after_three_quarters_of_the_lifetime() {
        let at = |hour: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(hour * 3_600);
        for (hour, expected) in [(0, false), (12, false), (17, false), (18, true), (30, true)] {
            assert_eq!(
                overdue(at(12), at(24), at(hour)),
                expected,
                "after {hour} hours"
            );
        }
    }
}
