//! The secrets by which the pods of a node recognize the kubelet.

use std::path::Path;
use std::{fmt, fs, io};

use agent_ambient::PodConfig;
use agent_inject::ambient::rules::ProbeSecret;
use federation_kit::files::write_atomic;
use sha2::{Digest, Sha256};

/// All processes of a node share it, so that a takeover changes no secret.
#[derive(Clone, Copy)]
pub(crate) struct ProbeKey([u8; 32]);

impl ProbeKey {
    /// Reads or creates the key. The caller has the turn.
    pub(crate) fn load(lock_dir: &Path) -> io::Result<Self> {
        let path = lock_dir.join("probe-key");
        if let Some(key) = fs::read(&path).ok().and_then(|bytes| bytes.try_into().ok()) {
            return Ok(Self(key));
        }
        let key: [u8; 32] = rand::random();
        write_atomic(&path, &key, 0o600).map_err(io::Error::other)?;
        Ok(Self(key))
    }

    /// A pod can read the secret that arrives at its address. So that secret is of no use for
    /// another pod or another address.
    pub(crate) fn secret(&self, pod: &PodConfig) -> ProbeSecret {
        let mut hash = Sha256::new_with_prefix(self.0).chain_update(&pod.network.uid);
        pod.addresses
            .iter()
            .for_each(|address| hash.update(format!(" {address}")));
        let [a, b, c, d, e, f, ..]: [u8; 32] = hash.finalize().into();
        ProbeSecret(u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]))
    }
}

impl fmt::Debug for ProbeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProbeKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_differs_by_node_pod_and_address_but_not_by_process() {
        let [node, other_node] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let secret = |node: &tempfile::TempDir, uid: &str, address: u8| {
            let addresses = vec![[10, 0, 0, address].into()];
            let mut pod = PodConfig {
                datagram_policy: None,
                name: String::new(),
                addresses,
                network: Default::default(),
                member: None,
            };

            std::sync::Arc::make_mut(&mut pod.network).uid = uid.to_owned();
            ProbeKey::load(node.path()).unwrap().secret(&pod)
        };

        let first = secret(&node, "a", 1);
        assert_eq!(secret(&node, "a", 1), first);
        assert!(
            ![
                secret(&other_node, "a", 1),
                secret(&node, "b", 1),
                secret(&node, "a", 2)
            ]
            .contains(&first)
        );
    }
}
