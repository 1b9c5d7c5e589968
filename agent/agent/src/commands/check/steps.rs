//! The steps that need a single request or file.

use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::coredns::RestartPolicy;
use agent_kubernetes::permissions::{self, IDENTITY_SECRET, Scope};
use agent_kubernetes::secrets::SecretStore;
use agent_objects::service_labels::ExportByLabel;
use federation_kit::exit::chain;
use federation_kit::grpc::connect_tcp;
use federation_trust::lifetime::unix_seconds;
use federation_trust::pem::read_certificates;
use federation_trust::svid::lifetime_of;
use std::time::SystemTime;

use super::report::Report;
use crate::ca::CaSource;
use crate::config::{Config, KubernetesConfig};
use crate::federation::joining;

/// Timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports missing permissions. Write permissions are optional if the MCS controller is disabled.
pub(super) async fn permissions(client: &Client, config: &KubernetesConfig, report: &mut Report) {
    let coredns = config
        .coredns
        .map(|_| [Scope::KubeSystem, Scope::DnsOperator]);
    let restarts_dns = config.coredns == Some(RestartPolicy::Always);
    let sidecars = config.sidecars.as_ref().map(|_| Scope::Sidecars);
    let ingress = config
        .sidecars
        .as_ref()
        .and_then(|sidecars| sidecars.ingress.as_ref())
        .map(|_| Scope::Ingress);

    let mut optional: Vec<Scope> = coredns
        .into_iter()
        .flatten()
        .chain(config.webhook_address().map(|_| Scope::Validation))
        .chain(sidecars)
        .chain(restarts_dns.then_some(Scope::DnsRestart))
        .chain(ingress)
        .chain(
            config
                .mesh_settings()
                .may_read_secrets()
                .then_some(Scope::Secrets),
        )
        .chain(config.replica.as_ref().map(|_| Scope::Replicas))
        .collect();
    if config.export_by_label != ExportByLabel::Off {
        optional.push(Scope::ExportByLabel);
    }
    if !config.imports.create_namespaces.is_empty() {
        optional.push(Scope::NewNamespaces);
    }

    match permissions::missing_permissions(client, &config.namespace, &optional).await {
        Ok(missing) if missing.is_empty() => {
            report.step("permissions", true, "the agent has all permissions");
        }
        Ok(missing) => {
            for missing in missing {
                let reads = missing
                    .verbs
                    .iter()
                    .any(|verb| matches!(*verb, "get" | "list" | "watch"));

                let excuse = if missing.rule.scope == Scope::Secrets {
                    Some(" (not needed if agent.secretNamespaces limits it)")
                } else if !config.write && !reads {
                    Some(" (not needed: write = false)")
                } else {
                    None
                };

                report.step(
                    "permissions",
                    excuse.is_some(),
                    format!("{missing}{}", excuse.unwrap_or_default()),
                );
            }
        }
        Err(error) => report.step("permissions", false, error.to_string()),
    }
}

/// Reports whether the agent is a member of the federation or has a token to join.
pub(super) async fn membership(
    client: &Client,
    config: &Config,
    kubernetes: &KubernetesConfig,
    report: &mut Report,
) {
    let name = format!("Secret {}/{IDENTITY_SECRET}", kubernetes.namespace);

    match SecretStore::new(
        client.clone(),
        kubernetes.namespace.to_string(),
        IDENTITY_SECRET,
    )
    .load()
    .await
    {
        Ok(Some(files)) if files.contains_key("membership.json") => {
            report.step(
                "membership",
                true,
                format!("joined; credentials are in {name}"),
            );
        }
        Ok(_) => match joining::check_token(config) {
            Ok(()) => report.step(
                "membership",
                true,
                "not joined yet; a join token is configured",
            ),
            Err(error) => report.step("membership", false, chain(&error).to_string()),
        },
        Err(error) => report.step("membership", false, chain(&error).to_string()),
    }
}

/// Reports when the CA in use and the configured CA expire.
pub(super) fn ca(config: &Config, report: &mut Report) {
    let configured = match &config.ca {
        CaSource::Files { cert, .. } => Some(cert.clone()),
        CaSource::SelfSigned | CaSource::Command(_) => None,
    };

    for path in std::iter::once(config.data_dir.join("ca.pem")).chain(configured) {
        let Ok(text) = std::fs::read_to_string(&path) else {
            continue;
        };

        let path = path.display();
        let lifetime = read_certificates(&text)
            .ok()
            .and_then(|chain| lifetime_of(chain.first()?).ok());
        let Some(lifetime) = lifetime else {
            report.step(
                "authority",
                false,
                format!("{path} does not contain a valid certificate"),
            );
            continue;
        };

        let now = unix_seconds(SystemTime::now());
        let days = lifetime.remaining(now) / 86_400;
        let (ok, expiry) = if lifetime.remaining(now) < 0 {
            (false, "has expired; see docs/tasks/trust.md".to_owned())
        } else if lifetime.needs_notice(now) {
            (true, format!("expires in {days} days; rotate the CA"))
        } else {
            (true, format!("expires in {days} days"))
        };
        report.step("authority", ok, format!("{path} {expiry}"));
    }
}

/// Reports which servers accept connections. One is sufficient.
pub(super) async fn servers(config: &Config, report: &mut Report) {
    let proxy = config.connectivity.http_proxy.as_ref();
    let mut reachable = false;
    let mut results = Vec::new();

    for server in config.servers.get().iter() {
        let result = match tokio::time::timeout(CONNECT_TIMEOUT, connect_tcp(server, proxy)).await {
            Ok(Ok(_)) => {
                reachable = true;
                "reachable".to_owned()
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {} s", CONNECT_TIMEOUT.as_secs()),
        };
        results.push(format!("{server}: {result}"));
    }

    results
        .extend(proxy.map(|proxy| format!("hosts outside of NO_PROXY use the HTTP proxy {proxy}")));
    report.step("servers", reachable, results.join("; "));
}
