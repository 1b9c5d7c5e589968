//! The CA of this server: the clusterset CA, or an intermediate CA of it. It signs the certificates
//! of this server, of agents, and of users who log in.

mod authority;
mod files;
pub(crate) mod intermediate;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::renewal::RenewalSchedule;
use federation_model::bundle::CaCertificate;
use federation_model::ids::format_unix_seconds;
use federation_model::{
    Bundle, ClusterId, Intermediate, Owner, Revoked, ServerId, State, TrustDomain, UnixMillis,
};
use federation_trust::csr::{VerifiedCsr, verify_csr};
use federation_trust::shared_ca::clusters_with_same_ca_key;
use federation_trust::user::UserSubject;
use federation_trust::verify::VerifiedPeer;
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, TrustError,
    infra,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};

use self::authority::Authority;
use self::files::SigningCa;
use crate::config::{CaFiles, Config};

/// Every certificate starts at least this many seconds before it was issued. Stored certificates of
/// earlier releases have exactly this value.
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
    /// The revoked certificates of the clusterset. Locked after `authority`.
    revoked: Mutex<BTreeSet<Revoked>>,
    server_bundles: SharedBundles,
}

impl Trust {
    /// Loads the CA from its files and issues the server certificate.
    pub fn load(config: &Config) -> Result<Self, Failure> {
        let signing = SigningCa::read(&config.ca, &config.clusterset)?;
        Self::with_signing_ca(config.id, signing).or_exit(Exit::Usage)
    }

    /// Issues the server certificate with the clusterset CA `ca`. Certificates of the CAs in `trusted`
    /// are accepted as well.
    pub fn new(
        server: ServerId,
        ca: DomainCa,
        trusted: Vec<CaCertificate>,
    ) -> Result<Self, TrustError> {
        Self::with_signing_ca(
            server,
            SigningCa {
                ca,
                issuer: None,
                trusted,
            },
        )
    }

    fn with_signing_ca(server: ServerId, signing: SigningCa) -> Result<Self, TrustError> {
        let authority = Authority::new(signing, SystemTime::now())?;
        let bundles = BundleSet::of_clusterset(&authority.bundle);

        Ok(Self {
            server,
            clusterset: authority.ca.domain().clone(),
            identity: SharedIdentity::new(issue_server_identity(server, &authority)?),
            bundles: SharedBundles::new(bundles.clone()),
            revoked: Mutex::default(),
            server_bundles: SharedBundles::new(bundles),
            authority: Mutex::new(Arc::new(authority)),
        })
    }

    /// Begins to sign with the intermediate CA in `files`, if that is a new one.
    fn reload(&self, files: &CaFiles) -> Result<(), Failure> {
        let signing = SigningCa::read(files, &self.clusterset)?;
        let present = self.authority();
        if signing.ca.certificate() == present.ca.certificate() {
            return Ok(());
        }

        let signing = SigningCa {
            trusted: present.trusted.clone(),
            ..signing
        };
        let next = Authority::new(signing, SystemTime::now()).or_exit(Exit::Usage)?;
        let identity = issue_server_identity(self.server, &next).or_exit(Exit::Usage)?;

        // Peers know only the present clusterset CA.
        identity
            .verify(&self.server_bundles.load(), UnixTime::now())
            .or_exit(Exit::Usage)?;
        let next = Authority {
            pinned: present.pinned.clone(),
            bundle: present.bundle.clone(),
            ..next
        };

        *lock(&self.authority) = Arc::new(next);
        self.renew_server_certificate().or_exit(Exit::Internal)?;
        tracing::info!("signing with a new intermediate CA");

        Ok(())
    }

    /// Name of the clusterset, which is its trust domain.
    pub fn clusterset(&self) -> &TrustDomain {
        &self.clusterset
    }

    /// The CA, extended if the present time requires that.
    fn authority(&self) -> Arc<Authority> {
        let mut current = lock(&self.authority);

        match current.extended(SystemTime::now()) {
            Ok(None) => {}
            Ok(Some(extended)) => {
                let until = format_unix_seconds(extended.ca.signing_lifetime().not_after);
                tracing::info!(until, "extended the clusterset CA");
                self.bundles.set(BundleSet::of_clusterset(&extended.bundle));
                self.server_bundles
                    .set(BundleSet::of_clusterset(&self.with_revocations(&extended)));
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

    /// The trusted bundles for agents and users: the clusterset's alone. They revoke nothing, so that
    /// a revoked caller gets a reason.
    pub fn bundles(&self) -> SharedBundles {
        self.bundles.clone()
    }

    /// The trusted bundles for other servers, with the revoked certificates.
    pub fn server_bundles(&self) -> SharedBundles {
        self.server_bundles.clone()
    }

    /// The bundle of the clusterset, with the revoked certificates.
    pub fn bundle(&self) -> Bundle {
        self.with_revocations(&self.authority())
    }

    fn with_revocations(&self, authority: &Authority) -> Bundle {
        Bundle {
            revoked: lock(&self.revoked).clone(),
            ..authority.bundle.clone()
        }
    }

    /// Takes the revocations of the clusterset's trust domain. Revoked identities do not apply to
    /// servers, because a group without a quorum could not lift them.
    pub(crate) fn set_revoked(&self, all: &BTreeSet<Revoked>) {
        let certificates = all
            .iter()
            .filter(|it| matches!(it, Revoked::Certificate(_)));
        let certificates: BTreeSet<Revoked> = certificates.cloned().collect();

        let authority = lock(&self.authority);
        if *lock(&self.revoked) != certificates {
            *lock(&self.revoked) = certificates;
            self.server_bundles
                .set(BundleSet::of_clusterset(&self.with_revocations(&authority)));
        }
    }

    /// The intermediate CA with which this server signs, if it has one.
    pub fn intermediate(&self) -> Option<Intermediate> {
        self.authority().intermediate.clone()
    }

    /// Whether the certificate of `peer` is from the CA with which this server signs.
    pub fn has_issued(&self, peer: &VerifiedPeer) -> bool {
        let authority = self.authority();

        match &authority.intermediate {
            Some(own) => peer.intermediates == [own.serial.clone()],
            None => peer.intermediates.is_empty() && peer.ca_id == authority.ca.id(),
        }
    }

    /// Issues a certificate chain to a user who has logged in, leaf first.
    pub fn issue_user_certificate(
        &self,
        subject: &UserSubject,
        csr: &VerifiedCsr,
        length: Duration,
    ) -> Result<Vec<CertificateDer<'static>>, TrustError> {
        let lifetime = Lifetime::starting_at(SystemTime::now(), length);
        self.authority()
            .issue(csr, &subject.id, subject.description.as_deref(), lifetime)
    }

    /// The period in which the clusterset CA signs.
    pub fn ca_lifetime(&self) -> Lifetime {
        self.authority().lifetime
    }

    /// SHA-256 of the configured CA certificate, for join tokens.
    pub fn ca_sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.authority().pinned.0).into()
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
            .authority()
            .issue(csr, &id, Some(&owner.to_string()), lifetime)?;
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
        let identity = issue_server_identity(self.server, &self.authority())?;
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Also verifies the certificate as a peer would, because an intermediate CA can be unsuitable.
fn issue_server_identity(server: ServerId, authority: &Authority) -> Result<Identity, TrustError> {
    let key = PrivateKey::generate()?;
    let csr = verify_csr(&key.csr()?.0).map_err(TrustError::Csr)?;
    let id = infra::server_id(authority.ca.domain(), server);
    let lifetime = Lifetime::starting_at(SystemTime::now(), CERTIFICATE_LIFETIME);

    let identity = Identity::new(authority.issue(&csr, &id, None, lifetime)?, &key)?;
    if authority.intermediate.is_some() {
        identity
            .verify(
                &BundleSet::of_clusterset(&authority.bundle),
                UnixTime::now(),
            )
            .map_err(TrustError::Svid)?;
    }
    Ok(identity)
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
