//! Finds the programs of Kubernetes.

use std::path::PathBuf;

use anyhow::bail;
use multi_cluster_e2e_lab::cache;

/// The directory of one Kubernetes build.
#[derive(Debug, Clone)]
pub struct Binaries {
    dir: PathBuf,
}

impl Binaries {
    /// Finds the directory `ISTHMUS_KUBERNETES`, or the build of `deploy/setup/kubernetes.sh` in
    /// the cache.
    ///
    /// # Errors
    /// If a program is missing.
    pub fn find() -> anyhow::Result<Self> {
        let dir = cache::path("ISTHMUS_KUBERNETES", "kubernetes");
        for program in ["etcd", "kube-apiserver", "kube-controller-manager"] {
            if !dir.join(program).is_file() {
                bail!(
                    "{program} is missing in {}: run deploy/setup/kubernetes.sh",
                    dir.display()
                );
            }
        }

        Ok(Self { dir })
    }

    /// The path of one program.
    pub fn program(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}
