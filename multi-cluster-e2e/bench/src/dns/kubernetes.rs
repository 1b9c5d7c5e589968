//! CoreDNS with its `kubernetes` plugin, which reads Services from an API server.

use std::path::Path;

use multi_cluster_e2e_kube::binaries::Binaries;
use multi_cluster_e2e_kube::options::ADMIN;
use multi_cluster_e2e_kube::{ApiServer, Options};
use tokio::process::Command;

use super::server::Server;
use crate::kubernetes::create_services;
use crate::kubernetes::services::{NAMESPACE, single_endpoint_services};
use crate::program::{Program, unused_address};

/// CoreDNS with its API server.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) server: Server,
    _api: ApiServer,
}

impl Cluster {
    /// `None` if the programs of Kubernetes are not installed.
    pub(super) async fn start(directory: &Path, services: usize) -> anyhow::Result<Option<Self>> {
        let coredns = match Binaries::find() {
            Ok(binaries) => binaries.program("coredns"),
            Err(error) => {
                eprintln!("no comparison with CoreDNS: {error:#}");
                return Ok(None);
            }
        };

        let api = ApiServer::start(Options::default()).await?;
        let objects = api.objects().await?;
        objects.create_namespace(NAMESPACE).await?;
        create_services(&objects, &single_endpoint_services("s", services)).await?;

        let address = unused_address().await?;
        let config = format!(
            ".:{} {{\n  bind {}\n  kubernetes cluster.local {{\n    kubeconfig {}\n  }}\n}}\n",
            address.port(),
            address.ip(),
            api.kubeconfig(ADMIN)?.display()
        );

        let file = directory.join("Corefile");
        std::fs::write(&file, config)?;
        let Some(process) = Program::start_peer(Command::new(coredns).arg("-conf").arg(file))?
        else {
            return Ok(None);
        };

        let server = Server::new(
            "coredns",
            address,
            process,
            directory,
            "cluster.local",
            services,
        )
        .await?;

        Ok(Some(Self { server, _api: api }))
    }
}
