//! The checks of a cluster before its first change, and the steps that remain for the operator.

use federation_model::TrustDomain;

use super::TargetCluster;
use crate::failure::Failure;
use crate::kubernetes::Service;
use crate::setup::admission::DryRun;
use crate::setup::checks::{triage, warn};
use crate::setup::preflight::Preflight;
use crate::setup::{problem, report_all};
use crate::values::Values;
use crate::verbs::version::VERSION;

impl TargetCluster<'_> {
    /// The problems that the facts and the existing releases show. Prints the warnings.
    pub(crate) async fn problems(&self, clusterset: &TrustDomain) -> Result<Vec<Failure>, Failure> {
        let preflight = self.preflight();
        preflight.warnings().iter().for_each(warn);

        let mut problems = preflight.problems();
        let notes = self.platform.notes(&self.facts.objects, &self.values);
        problems.extend(triage(
            notes,
            preflight.skipped,
            self.agent.version.is_some(),
        ));

        let context = &self.cluster.context;

        for release in [&self.agent, &self.server] {
            let Some(version) = &release.version else {
                continue;
            };

            let other = Values::decode(&release.values)?.clusterset;
            if other != clusterset.as_str() {
                let next =
                    format!("remove it from there first: isthmus uninstall --context {context}");
                problems.push(problem(
                    format!("{context} belongs to the clusterset {other}"),
                    next,
                ));
            } else if version != VERSION {
                problems.push(problem(
                    format!("{context} runs release {version}, and this CLI is {VERSION}"),
                    "isthmus upgrade",
                ));
            } else if self.agent.name == self.server.name {
                let cause = format!(
                    "the Helm release {} in {context} has both a server and an agent",
                    release.name
                );
                problems.push(problem(
                    cause,
                    "change it with helm upgrade, or with isthmus upgrade",
                ));
            }
        }

        for secret in &self.values.image.pull_secrets {
            if self.cluster.get(&["secret", secret]).await?.is_empty() {
                let next = format!(
                    "create the namespace, then: {} create secret docker-registry {secret} ...",
                    self.cluster.kubectl_text()
                );

                problems.push(problem(
                    format!(
                        "the pull secret {}/{secret} does not exist in {context}",
                        self.cluster.namespace
                    ),
                    next,
                ));
            }
        }

        problems.dedup();
        Ok(problems)
    }

    pub(super) fn preflight(&self) -> Preflight<'_> {
        let Self {
            name,
            facts,
            saved,
            arguments,
            ..
        } = self;

        Preflight {
            name,
            namespace: &self.cluster.namespace,
            facts,
            values: &self.values,
            with_server: self.with_server,
            has_server_address: arguments.server_address.is_some()
                || self.installed_server.is_some(),
            clusterset: saved,
            skipped: &arguments.chart.skipped,
        }
    }

    /// Fails if the API server would reject the `manifests`, their pods, or the objects of an
    /// import.
    pub(crate) async fn verify(&self, manifests: &str) -> Result<(), Failure> {
        let Self {
            cluster,
            facts,
            progress,
            arguments,
            ..
        } = self;

        let dry_run = DryRun {
            cluster,
            facts,
            values: &self.values,
            skipped: &arguments.chart.skipped,
            progress,
        };

        let verdict = dry_run.run(manifests).await?;
        if verdict.problems.is_empty() || !verdict.used_stand_in || arguments.chart.dry_run {
            return report_all(verdict.problems);
        }

        // Many clusters have rules for only the namespace `default`.
        progress.step(format_args!(
            "repeating the rejected dry runs in a new namespace {}",
            cluster.namespace
        ));
        self.create_namespace().await?;

        let result = dry_run
            .run(manifests)
            .await
            .and_then(|verdict| report_all(verdict.problems));

        if result.is_err() {
            cluster.delete(&["namespace", &cluster.namespace]).await?;
        }

        result
    }

    /// Prints what the operator must do or know if the agent does not configure the cluster's DNS.
    pub(crate) async fn explain_dns(&self) -> Result<(), Failure> {
        let Self { cluster, name, .. } = self;

        match self.values.dns.coredns.as_str() {
            "print" => {
                let service = cluster
                    .find::<Service>("service", "isthmus-dns")
                    .await?
                    .unwrap_or_default();

                let address = service.spec.cluster_ip;
                let backend = self.platform.dns_backend().unwrap_or("corefile");

                warn(&problem(
                    format!(
                        "the DNS of {name} must forward clusterset.local to {address}, and the agent does not configure it"
                    ),
                    format!(
                        "this prints the configuration: {} exec deploy/isthmus-agent -- isthmus-agent coredns print \
                         --dns-address {address} --backend {backend}",
                        cluster.kubectl_text()
                    ),
                ));
            }
            "none" => warn(&problem(
                format!("the DNS of {name} does not forward clusterset.local"),
                format!(
                    "call imports at NAME-clusterset.NAMESPACE.svc.{}; see docs/tasks/dns.md",
                    self.values.cluster_domain
                ),
            )),
            _ => {}
        }

        Ok(())
    }
}
