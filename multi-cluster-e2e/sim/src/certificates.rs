//! The certificates of a run: one CA, and credentials for each server and each cluster's agents.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use federation_model::{Bundle, ClusterId, ServerId, TrustDomain};
use federation_server::trust::Trust;
use federation_trust::csr::verify_csr;
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, infra,
};

use crate::agent::AgentIdentity;

/// Lifetime of all certificates: longer than any run.
const LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// Names of the clusters.
const NAMES: [&str; 4] = ["east", "north", "south", "west"];

/// The credentials of all servers and agents.
#[derive(Debug)]
pub struct Certificates {
    /// The servers' credentials.
    pub servers: Vec<Arc<Trust>>,
    /// The agents' credentials, by cluster.
    pub clusters: Vec<(ClusterId, AgentIdentity)>,
}

impl Certificates {
    /// Issues certificates for `servers` servers and `clusters` clusters.
    ///
    /// # Errors
    /// When a key or certificate cannot be created.
    pub fn issue(servers: usize, clusters: usize) -> anyhow::Result<Self> {
        let clusterset: TrustDomain = "lab".parse()?;
        let lifetime = Lifetime::starting_at(SystemTime::now(), LIFETIME);
        let ca = DomainCa::create(&clusterset, lifetime)?;
        let cert = ca.cert_pem();
        let key = ca.key_pem();

        let server = |id: usize| -> anyhow::Result<_> {
            let ca = DomainCa::load(&clusterset, &cert, &key)?;
            Ok(Arc::new(Trust::new(
                ServerId(u64::try_from(id)?),
                ca,
                Vec::new(),
            )?))
        };

        let servers: Result<Vec<_>, _> = (1..=servers).map(server).collect();
        let bundle = Bundle::new(clusterset.clone(), vec![ca.ca_certificate()], 1, 0);
        let bundles = SharedBundles::new(BundleSet::from_bundles([&bundle]).0);

        let agent = |name: &&str| -> anyhow::Result<_> {
            let cluster: ClusterId = name.parse()?;
            let key = PrivateKey::generate()?;
            let csr =
                verify_csr(&key.csr()?.0).context("verifying the agent's certificate request")?;
            let chain = ca.issue(&csr, &infra::agent_id(&clusterset, &cluster), lifetime)?;
            let identity = SharedIdentity::new(Identity::new(chain.clone(), &key)?);

            Ok((
                cluster,
                AgentIdentity {
                    chain: chain.into(),
                    identity,
                    bundles: bundles.clone(),
                },
            ))
        };

        let clusters: Result<Vec<_>, _> = NAMES.iter().take(clusters).map(agent).collect();
        Ok(Self {
            servers: servers?,
            clusters: clusters?,
        })
    }
}
