//! The clusterset CA. It signs the certificates of this server and of all agents.

mod authority;

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::files::read_bounded;
use federation_kit::renewal::RenewalSchedule;
use federation_model::bundle::CaCertificate;
use federation_model::ids::format_unix_seconds;
use federation_model::{Bundle, ClusterId, Owner, ServerId, State, TrustDomain, UnixMillis};
use federation_trust::bundle_set::bundle_from_pem;
use federation_trust::csr::{VerifiedCsr, verify_csr};

use federation_trust::pem::text_of_file;
use federation_trust::shared_ca::clusters_with_same_ca_key;
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, TrustError,
    infra,
};
use zeroize::Zeroizing;

use self::authority::Authority;
use crate::config::Config;

/// Every certificate starts at least this many seconds before it was issued. Releases up to the
/// previous one use exactly this value.
const MIN_BACK_DATING: u64 = 60;
/// Lifetime of the issued certificates.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// Largest PEM file that is read, in bytes.
pub(crate) const MAX_PEM: u64 = 256 * 1024;

/// The clusterset CA, and the certificate of this server.
pub struct Trust {
    server: ServerId,
    clusterset: TrustDomain,
    authority: Mutex<Arc<Authority>>,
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
        trusted: Vec<CaCertificate>,
    ) -> Result<Self, TrustError> {
        let authority = Authority::new(&ca, trusted, SystemTime::now())?;
        let trust = Self {
            server,
            clusterset: ca.domain().clone(),
            identity: SharedIdentity::empty(),
            bundles: SharedBundles::new(BundleSet::of_clusterset(&authority.bundle)),
            authority: Mutex::new(Arc::new(authority)),
        };

        trust.renew_server_certificate()?;
        Ok(trust)
    }

    /// Name of the clusterset, which is its trust domain.
    pub fn clusterset(&self) -> &TrustDomain {
        &self.clusterset
    }

    /// The CA, extended if the present time requires that.
    fn authority(&self) -> Arc<Authority> {
        let mut current = self
            .authority
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        match current.extended(SystemTime::now()) {
            Ok(None) => {}
            Ok(Some(extended)) => {
                let until = format_unix_seconds(extended.ca.signing_lifetime().not_after);
                tracing::info!(until, "extended the clusterset CA");
                self.bundles.set(BundleSet::of_clusterset(&extended.bundle));
                *current = Arc::new(extended);
            }
            Err(error) => {
                tracing::error!(error = %chain(&error), "cannot extend the clusterset CA")
            }
        }

        Arc::clone(&current)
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
    pub fn bundle(&self) -> Bundle {
        self.authority().bundle.clone()
    }

    /// The period in which the clusterset CA signs.
    pub fn ca_lifetime(&self) -> Lifetime {
        self.authority().ca.signing_lifetime()
    }

    /// SHA-256 of the configured CA certificate, for join tokens.
    pub fn ca_sha256(&self) -> [u8; 32] {
        self.authority().ca.fingerprint()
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

        let chain =
            self.authority()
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

    fn renew_server_certificate(&self) -> Result<Lifetime, TrustError> {
        let key = PrivateKey::generate()?;
        let csr = verify_csr(&key.csr()?.0).map_err(TrustError::Csr)?;
        let id = infra::server_id(self.clusterset(), self.server);

        let chain = self.authority().ca.issue(
            &csr,
            &id,
            Lifetime::starting_at(SystemTime::now(), CERTIFICATE_LIFETIME),
        )?;

        let identity = Identity::new(chain, &key)?;
        let lifetime = identity.lifetime();
        self.identity.set(identity);
        Ok(lifetime)
    }

    /// Renews the server certificate whenever it is due, forever.
    pub async fn keep_renewed(&self) {
        let mut schedule = RenewalSchedule::default();

        loop {
            schedule.due(self.identity.lifetime()).await;

            match self.renew_server_certificate() {
                Ok(lifetime) => {
                    schedule.succeeded(lifetime);
                    tracing::info!("server certificate renewed");
                }
                Err(error) => {
                    schedule.failed();
                    tracing::error!(error = %chain(&error), "cannot renew the server certificate, retrying");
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
