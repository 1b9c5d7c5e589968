//! The clusterset CA. It signs the certificates of this server and of all agents.

use std::fmt;
use std::time::{Duration, SystemTime};

use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::files::read_bounded;
use federation_model::bundle::CaCertificate;
use federation_model::{Bundle, ClusterId, Owner, ServerId, State, TrustDomain, UnixMillis};
use federation_trust::bundle_set::bundle_from_pem;
use federation_trust::csr::{VerifiedCsr, verify_csr};
use federation_trust::lifetime::system_time;
use federation_trust::pem::text_of_file;
use federation_trust::shared_ca::clusters_with_same_ca_key;
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, TrustError,
    infra,
};
use zeroize::Zeroizing;

use crate::config::Config;

/// Every certificate starts at least this many seconds before it was issued. Releases up to the
/// previous one use exactly this value.
const MIN_BACK_DATING: u64 = 60;
/// Lifetime of the issued certificates.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// Delay after a failed renewal.
const RENEWAL_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Longest sleep before the clock is read again, so that a clock that jumped ahead is noticed.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
/// Largest PEM file that is read, in bytes.
pub(crate) const MAX_PEM: u64 = 256 * 1024;
/// `spiffe_refresh_hint` of the clusterset's bundle, in seconds.
const REFRESH_HINT: u32 = 300;

/// The clusterset CA, and the certificate of this server.
pub struct Trust {
    server: ServerId,
    ca: DomainCa,
    bundle: Bundle,
    identity: SharedIdentity,
    bundles: SharedBundles,
}

impl Trust {
    /// Loads the CA from its files and issues the server certificate.
    pub fn load(config: &Config) -> Result<Self, Failure> {
        let read = |path: &std::path::Path| -> Result<Zeroizing<String>, Failure> {
            text_of_file(read_bounded(path, MAX_PEM)?).or_exit(Exit::Usage)
        };
        let cert = read(&config.ca.cert)?;
        let key = read(&config.ca.key)?;
        let ca = DomainCa::load(&config.clusterset, &cert, &key).or_exit(Exit::Usage)?;
        let Some(path) = &config.ca.trusted else {
            return Self::new(config.id, ca, Vec::new()).or_exit(Exit::Usage);
        };

        let invalid = |error: &(dyn std::error::Error + 'static)| {
            Failure::new(
                Exit::Usage,
                format!("ca.trusted: {}: {}", path.display(), chain(error)),
            )
        };

        let trusted =
            bundle_from_pem(&config.clusterset, &read(path)?).map_err(|error| invalid(&error))?;
        if let Some((_, error)) = BundleSet::from_bundles([&trusted]).1.first() {
            return Err(invalid(error));
        }

        Self::new(config.id, ca, trusted.authorities).or_exit(Exit::Usage)
    }

    /// Issues the server certificate with `ca`. Certificates of the CAs in `trusted` are accepted
    /// as well.
    pub fn new(
        server: ServerId,
        ca: DomainCa,
        mut trusted: Vec<CaCertificate>,
    ) -> Result<Self, TrustError> {
        trusted.retain(|other| *other != ca.ca_certificate());
        trusted.insert(0, ca.ca_certificate());

        let bundle = Bundle::new(ca.domain().clone(), trusted, 1, REFRESH_HINT);
        let (set, unusable) = BundleSet::from_bundles([&bundle]);
        for (domain, error) in unusable {
            tracing::error!(%domain, error = %chain(&error), "the certificate of the clusterset CA is not usable");
        }

        let trust = Self {
            server,
            ca,
            bundle,
            identity: SharedIdentity::empty(),
            bundles: SharedBundles::new(set),
        };

        trust.renew_server_certificate()?;
        Ok(trust)
    }

    /// Name of the clusterset, which is its trust domain.
    pub fn clusterset(&self) -> &TrustDomain {
        self.ca.domain()
    }

    /// The certificate of this server.
    pub fn identity(&self) -> SharedIdentity {
        self.identity.clone()
    }

    /// The trusted bundles for servers, agents and operators: the clusterset's alone.
    pub fn bundles(&self) -> SharedBundles {
        self.bundles.clone()
    }

    /// The bundle of the clusterset.
    pub fn bundle(&self) -> &Bundle {
        &self.bundle
    }

    /// When the certificate of the clusterset CA expires.
    pub fn ca_not_after(&self) -> SystemTime {
        system_time(self.ca.lifetime().not_after)
    }

    /// SHA-256 of the CA certificate, for join tokens.
    pub fn ca_sha256(&self) -> [u8; 32] {
        self.ca.fingerprint()
    }

    /// Issues a certificate chain to the agent of `cluster`, leaf first. The caller has
    /// authenticated the agent.
    ///
    /// If the cluster was removed before and has no recorded owner, the certificate starts later
    /// than `removed_at`, because older ones are rejected.
    pub fn issue_agent_certificate(
        &self,
        cluster: &ClusterId,
        owner: Owner,
        csr: &VerifiedCsr,
        removed_at: Option<UnixMillis>,
    ) -> Result<Vec<Vec<u8>>, TrustError> {
        let id = infra::agent_id(self.clusterset(), cluster);

        // Certificates have a resolution of one second, and the clusterset's clock may be ahead of
        // this one.
        let earliest =
            removed_at.map(|at| SystemTime::UNIX_EPOCH + Duration::from_millis(at.plus(1_000).0));
        let now = earliest
            .unwrap_or(SystemTime::UNIX_EPOCH)
            .max(SystemTime::now());
        let mut lifetime = Lifetime::starting_at(now, CERTIFICATE_LIFETIME);

        if let Some(at) = removed_at {
            let earliest = i64::try_from(at.plus(1_000).0 / 1_000).unwrap_or(i64::MAX);
            lifetime.not_before = lifetime
                .not_before
                .max(earliest.saturating_sub_unsigned(MIN_BACK_DATING));
        }

        let chain = self
            .ca
            .issue_described(csr, &id, Some(&owner.to_string()), lifetime)?;
        Ok(chain
            .into_iter()
            .map(|certificate| certificate.to_vec())
            .collect())
    }

    /// When the certificate of an agent was issued, as its dates show.
    pub fn issued_at(lifetime: Lifetime) -> UnixMillis {
        let by_start = lifetime.not_before.saturating_add_unsigned(MIN_BACK_DATING);
        let by_end = lifetime
            .not_after
            .saturating_sub_unsigned(CERTIFICATE_LIFETIME.as_secs());

        UnixMillis(
            u64::try_from(by_start.max(by_end))
                .unwrap_or(0)
                .saturating_mul(1_000),
        )
    }

    fn renew_server_certificate(&self) -> Result<(), TrustError> {
        let key = PrivateKey::generate()?;
        let csr = verify_csr(&key.csr()?.0).map_err(TrustError::Csr)?;
        let id = infra::server_id(self.clusterset(), self.server);

        let chain = self.ca.issue(
            &csr,
            &id,
            Lifetime::starting_at(SystemTime::now(), CERTIFICATE_LIFETIME),
        )?;

        self.identity.set(Identity::new(chain, &key)?);
        Ok(())
    }

    /// Renews the server certificate after half of its lifetime, forever.
    pub async fn keep_renewed(&self) {
        loop {
            let due = self.identity.get().map(|identity| identity.renew_at());
            let wait = due
                .and_then(|due| due.duration_since(SystemTime::now()).ok())
                .unwrap_or_default();
            tokio::time::sleep(wait.min(CLOCK_CHECK_INTERVAL)).await;

            if due.is_some_and(|due| due > SystemTime::now()) {
                continue;
            }

            match self.renew_server_certificate() {
                Ok(()) => tracing::info!("server certificate renewed"),
                Err(error) => {
                    tracing::error!(error = %chain(&error), "server certificate could not be renewed; retrying in a minute");
                    tokio::time::sleep(RENEWAL_RETRY_DELAY).await;
                }
            }
        }
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust")
            .field("server", &self.server)
            .field("clusterset", self.clusterset())
            .finish()
    }
}

/// The groups of clusters that use the same CA key.
pub(crate) fn clusters_with_shared_ca(state: &State) -> Vec<Vec<String>> {
    let bundles = state
        .clusters()
        .filter_map(|cluster| Some((&cluster.id, state.bundle(&cluster.trust_domain)?)));
    let groups = clusters_with_same_ca_key(bundles);
    groups
        .iter()
        .map(|clusters| clusters.iter().map(ToString::to_string).collect())
        .collect()
}
