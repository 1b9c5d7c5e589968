//! The files of a starting repository. Each cluster has two releases of the chart, also without a
//! server, so that a recovery changes only values.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use federation_model::{ClusterId, TrustDomain};

use crate::failure::Failure;
use crate::home::Member;
use crate::setup::helm;

/// What the repository has in its directory. An existing README stays.
pub(super) const TOP_LEVEL: [&str; 5] = ["chart", "values", "clusters", "argocd", "flux"];

const README: &str = include_str!("files/README.md.txt");
const ARGO_CD: &str = include_str!("files/argocd.yaml");
const FLUX: &str = include_str!("files/flux.yaml");
const AGENTS: &str = include_str!("files/agents.yaml");
const SERVERS: &str = include_str!("files/servers.yaml");

pub(super) struct Repository<'a> {
    pub(super) clusterset: &'a TrustDomain,
    pub(super) namespace: &'a str,
    /// The hash of each cluster's credential.
    pub(super) credentials: &'a BTreeMap<ClusterId, String>,
    pub(super) servers: &'a BTreeMap<ClusterId, Member>,
}

impl Repository<'_> {
    pub(super) fn write(&self, directory: &Path) -> Result<(), Failure> {
        helm::extract_chart(&directory.join("chart"))?;

        for (name, text) in self.files() {
            let mut path = directory.join(name);
            if path.exists() {
                path.set_file_name("README-isthmus.md");
            }

            fs::create_dir_all(path.parent().unwrap_or(directory)).map_err(Failure::from_io)?;
            fs::write(path, text).map_err(Failure::from_io)?;
        }
        Ok(())
    }

    /// The path and the content of each file. Names are quoted, because YAML reads a cluster such as
    /// `no` or `1e3` as another type.
    fn files(&self) -> Vec<(String, String)> {
        let in_namespace = |text: &str| text.replace("@NAMESPACE@", self.namespace);
        let mut files = vec![
            ("README.md".to_owned(), in_namespace(README)),
            ("argocd/isthmus.yaml".to_owned(), in_namespace(ARGO_CD)),
            ("flux/isthmus.yaml".to_owned(), in_namespace(FLUX)),
            ("values/common.yaml".to_owned(), self.common_values()),
            ("values/agents.yaml".to_owned(), self.agent_values()),
            ("values/servers.yaml".to_owned(), self.server_values()),
        ];

        for cluster in self.credentials.keys() {
            let agent = format!("cluster: \"{cluster}\"\n# region: eu-1\n");
            files.push((format!("clusters/{cluster}/agent.yaml"), agent));

            let server = match self.servers.get(cluster) {
                Some(own) => format!("server:\n  enabled: true\n  id: {}\n", own.id),
                None => "server:\n  enabled: false\n".to_owned(),
            };
            files.push((format!("clusters/{cluster}/server.yaml"), server));
        }
        files
    }

    fn common_values(&self) -> String {
        format!(
            "# Values of both releases in all clusters.\n\
             clusterset: \"{}\"\n\
             # image: {{repository: registry.example/isthmus}}\n",
            self.clusterset
        )
    }

    fn agent_values(&self) -> String {
        let servers = self.members().into_iter();
        let servers: String = servers.map(|it| format!("  - \"{}\"\n", it.api)).collect();
        AGENTS.replace("# @SERVERS@\n", &servers)
    }

    fn server_values(&self) -> String {
        let mut members = String::new();
        for Member { id, api, raft } in self.members() {
            members += &format!("    - {{id: {id}, api: \"{api}\", raft: \"{raft}\"}}\n");
        }

        let entries = self.credentials.iter();
        let entries: String = entries.map(|(name, hash)| entry(name, hash)).collect();
        SERVERS
            .replace("# @MEMBERS@\n", &members)
            .replace("# @CLUSTERS@\n", &entries)
    }

    fn members(&self) -> Vec<&Member> {
        let mut members = Vec::from_iter(self.servers.values());
        members.sort_by_key(|member| member.id);
        members
    }
}

/// The entry of a cluster, with its indentation in `values/servers.yaml`.
pub(super) fn entry(cluster: &ClusterId, credential_sha256: &str) -> String {
    format!("      \"{cluster}\":\n        credentialSha256: \"{credential_sha256}\"\n")
}
