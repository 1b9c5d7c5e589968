//! What the two labels in manifests do to each Service.

use agent_objects::SERVICE;
use agent_objects::service_labels::preview::{LabelStatus, ServicePreview, preview};
use agent_objects::service_labels::{ExportByLabel, LabelInventory};
use agent_objects::source_state::{Problem, Reason, Severity, Subject};
use serde_json::Value;

use crate::arguments::KubectlArgs;
use crate::failure::{Failure, Kind};
use crate::kubectl::{AgentStatus, Cluster};
use crate::label_inventory;
use crate::output::Table;
use crate::verbs::proxy;

/// The cluster to which the manifests would be applied.
#[derive(Debug, Default)]
pub(super) struct Target {
    inventory: LabelInventory,
    status: LabelStatus,
}

impl Target {
    /// An empty cluster with the chart's default values. Manifests without a Namespace do not say
    /// whether it allows exports, so the labels of their Services count.
    pub(super) fn empty(manifests: &[Value]) -> Self {
        let mut target = Self::default();
        target.inventory.settings.export_by_label = if has_kind(manifests, "Namespace") {
            ExportByLabel::Namespaces
        } else {
            ExportByLabel::Services
        };
        target
    }

    /// The present cluster. It is not read if no manifest can change what the labels do.
    pub(super) async fn live(
        arguments: &KubectlArgs,
        manifests: &[Value],
    ) -> Result<Self, Failure> {
        let kinds = ["Namespace", "Service", "StatefulSet", "Deployment"];
        if !kinds.iter().any(|kind| has_kind(manifests, kind)) {
            return Ok(Self::default());
        }

        let context = arguments.context.as_deref();
        let cluster = Cluster::open(context, &arguments.system_namespace).await?;
        let (objects, page) = tokio::try_join!(
            label_inventory::objects(&cluster),
            cluster.agent_page("status")
        )?;

        let page = serde_json::from_str(&page).map_err(|error| proxy::other_version(&error))?;
        let status = AgentStatus::decode(&page).labels().ok_or_else(|| {
            Failure::new(
                Kind::Refused,
                "the agent of the cluster is starting, or has release 0.5",
            )
            .hint("try again, or upgrade the cluster: isthmus upgrade")
        })?;

        let mut inventory =
            label_inventory::new(&cluster.namespace, status.export_by_label, &objects);
        for (id, sign) in &status.earlier_signs {
            inventory.set_earlier_sign(id, *sign);
        }
        inventory.update();
        Ok(Self { inventory, status })
    }

    /// The labeled Services that the manifests contain or concern.
    pub(super) fn preview(&self, manifests: &[Value]) -> Vec<ServicePreview> {
        let mut after = self.inventory.clone();
        let mut services = Vec::new();
        for manifest in manifests {
            services.extend(after.add_object(manifest));
        }

        let mut concerned = after.update();
        concerned.extend(services);
        preview(&self.inventory, &after, &concerned, &self.status.failovers)
    }
}

fn has_kind(manifests: &[Value], kind: &str) -> bool {
    let mut kinds = manifests.iter().filter_map(|it| it.get("kind")?.as_str());
    kinds.any(|it| it == kind)
}

pub(super) fn ended_failovers(services: &[ServicePreview]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for preview in services.iter().filter(|it| it.ends_failover) {
        problems.push(Problem::of_object(
            Severity::Warning,
            Reason::EndsFailover,
            Subject::Object(&SERVICE, (&preview.service).into()),
            "these manifests end a failover in progress, so its connections will fail; keep the \
             labels until each cluster has a ready pod",
        ));
    }
    problems
}

/// Empty if no label applies.
pub(super) fn to_text(services: &[ServicePreview]) -> String {
    if services.is_empty() {
        return String::new();
    }

    let mut table = Table::new(&["SERVICE", "WITH THE LABELS"]);
    for preview in services {
        table.row([preview.service.to_string(), preview.description.clone()]);
    }
    table.to_text()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use agent_manifests::analysis::analyze;
    use agent_translate::MeshSettings;

    use super::*;

    const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: \
        {isthmus.dev/export: 'true', isthmus.dev/cluster-local: failover}}}";
    const APPLICATION: &str = "
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {selector: {app: web}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop}, spec: {selector: {app: db}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: other}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, namespace: shop}, spec: {template: {metadata: {labels: {app: db}}}}}";

    fn manifests(texts: &[&str]) -> Vec<Value> {
        let files = texts
            .iter()
            .map(|it| ("a.yaml".to_owned(), it.as_bytes().to_vec()));
        analyze(&files.collect::<Vec<_>>(), MeshSettings::default()).manifests
    }

    #[test]
    fn analysis_lists_what_the_labels_do_to_each_service() {
        let manifests = manifests(&[APPLICATION, NAMESPACE]);
        let text = to_text(&Target::empty(&manifests).preview(&manifests));

        let rows: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(
            rows,
            [
                "shop/db   not exported, and does not fail over, because the Service has pods of a \
                 StatefulSet, so it inherits no label of its namespace",
                "shop/web  exported, and fails over",
            ]
        );
    }

    #[test]
    fn namespace_without_its_labels_ends_a_failover_of_the_live_cluster() {
        let live = manifests(&[APPLICATION, NAMESPACE]);
        let mut target = Target::empty(&live);
        for object in &live {
            target.inventory.add_object(object);
        }
        target.inventory.update();
        target.status.failovers.outgoing = ["shop/web".parse().unwrap()].into();

        assert_eq!(
            ended_failovers(&target.preview(&manifests(&[NAMESPACE]))),
            []
        );

        let unlabeled = manifests(&["{apiVersion: v1, kind: Namespace, metadata: {name: shop}}"]);
        let problems = ended_failovers(&target.preview(&unlabeled));
        let objects: Vec<String> = problems
            .into_iter()
            .map(|it| it.object.unwrap().to_string())
            .collect();
        assert_eq!(objects, ["Service shop/web"]);
    }
}
