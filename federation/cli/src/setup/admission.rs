//! Server-side dry runs: admission control decides about the real objects, and the API server
//! stores nothing.

mod objects;

use serde_json::{Value, json};
use tokio::process::Command;

use self::objects::{Plan, STAND_IN};
use super::checks::{Check, warn};
use super::facts::Facts;
use super::{AGENT, Progress, problem};
use crate::failure::{Failure, Kind};
use crate::json::Fields;
use crate::kubectl::{Cluster, execute};

/// The dry runs for one cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DryRun<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) facts: &'a Facts,
    /// All chart values, with the defaults.
    pub(crate) values: &'a Value,
    pub(crate) skipped: &'a [Check],
    pub(crate) progress: &'a Progress,
}

/// What the API server has rejected.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) problems: Vec<Failure>,
    /// Whether the system namespace is missing, so that another one stood in for it.
    pub(crate) used_stand_in: bool,
}

impl DryRun<'_> {
    pub(crate) async fn run(&self, manifests: &str) -> Result<Verdict, Failure> {
        let Self {
            cluster,
            skipped,
            progress,
            ..
        } = self;

        let objects = objects::parse(manifests)?;
        if objects.is_empty() {
            return Ok(Verdict::default());
        }

        let found = kubectl(
            cluster,
            &["get", "--ignore-not-found", "-o=json"],
            &objects::with_namespaces(&objects),
        )
        .await?;

        let found: Value = serde_json::from_str(&found).unwrap_or_default();
        let existing = if found.text("/kind") == "List" {
            found.list("/items")
        } else {
            std::slice::from_ref(&found)
        };

        let plan = Plan::new(&objects, existing, &cluster.namespace);
        if plan.namespace != cluster.namespace {
            progress.step(format_args!(
                "{} does not exist yet, so the dry runs use the namespace {STAND_IN}",
                cluster.namespace
            ));
        }

        for namespace in &plan.untested_namespaces {
            progress.step(format_args!(
                "{namespace} does not exist yet, so its objects get no dry run"
            ));
        }

        let test = async |check: Check, objects: &[Value]| {
            if skipped.contains(&check) || objects.is_empty() {
                None
            } else {
                rejection(cluster, &[], objects).await
            }
        };

        let (of_chart, of_pods, of_agent) = tokio::join!(
            test(Check::Objects, &plan.new_objects),
            test(Check::Pods, &plan.pods),
            self.write_as_agent(&plan.namespace)
        );

        let rejections = [
            (
                Check::Objects,
                of_chart,
                "objects of the chart",
                "allow them, or change the chart values",
            ),
            (
                Check::Pods,
                of_pods,
                "pods of Isthmus",
                "allow them, or change the values resources, podSecurityContext or securityContext of the component; \
                 DaemonSets need a privileged namespace, which nodeNamespace selects",
            ),
            (
                Check::AgentWrites,
                of_agent,
                "the objects of an import",
                "allow them for the ServiceAccount isthmus-agent; only imports.addresses=vip needs load balancers",
            ),
        ];

        let mut verdict = Verdict {
            used_stand_in: plan.namespace != cluster.namespace,
            ..Verdict::default()
        };

        for (check, rejection, what, next) in rejections {
            let Some(reasons) = rejection else { continue };
            let stand_in = if verdict.used_stand_in {
                format!(
                    "; if that rule is only for {STAND_IN}, create the namespace {} first",
                    cluster.namespace
                )
            } else {
                String::new()
            };

            let failure = problem(
                format!("{} rejects {what}: {reasons}", cluster.context),
                format!("{next}{stand_in}"),
            );

            // The pods that run already count against the quota, and may stay or be replaced one by
            // one.
            if check == Check::Pods
                && plan.is_installed
                && reasons.lines().all(|line| line.contains("exceeded quota"))
            {
                warn(&failure);
            } else {
                verdict.problems.push(check.failed(failure));
            }
        }

        Ok(verdict)
    }

    /// The agent has no permissions before the installation, and some platforms forbid
    /// impersonation. So this uses the closest identity that passes authorization, and names it.
    async fn write_as_agent(&self, namespace: &str) -> Option<String> {
        let Self {
            cluster,
            facts,
            values,
            skipped,
            progress,
        } = self;
        if skipped.contains(&Check::AgentWrites) || !values.is_true("/agent/write") {
            return None;
        }

        let import = objects::import(namespace, values, facts);
        let is_unauthorized = |result: &Option<String>| {
            result.as_ref().is_some_and(|text| {
                text.contains("cannot create resource") || text.contains("cannot impersonate")
            })
        };

        let mut flags = vec![format!(
            "--as=system:serviceaccount:{}:{AGENT}",
            cluster.namespace
        )];
        let mut result = rejection(cluster, &flags, &import).await;
        let mut identity = "the agent";

        if is_unauthorized(&result) {
            let user = cluster
                .run(&["auth", "whoami", "-o=json"])
                .await
                .unwrap_or_default();

            let user: Value = serde_json::from_str(&user).unwrap_or_default();
            let of_agent = [
                "system:serviceaccounts".to_owned(),
                format!("system:serviceaccounts:{}", cluster.namespace),
            ];
            let groups = user
                .list("/status/userInfo/groups")
                .iter()
                .map(|group| group.text("").to_owned());

            flags.extend(
                groups
                    .chain(of_agent)
                    .map(|group| format!("--as-group={group}")),
            );

            result = rejection(cluster, &flags, &import).await;
            identity = "the agent, with the permissions of your groups";
        }

        if is_unauthorized(&result) {
            result = rejection(cluster, &[], &import).await;
            identity = "your user, because impersonation is not possible";
        }

        progress.step(format_args!(
            "dry run of an import in the namespace {namespace} as {identity}"
        ));
        result
    }
}

/// Whether a namespace without labels enforces at least the baseline pod security standard. No
/// object shows the cluster's default.
pub(crate) async fn enforces_baseline(cluster: &Cluster) -> bool {
    let container = json!({"name": "a", "image": "isthmus", "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}});
    let metadata = json!({"name": "isthmus-dry-run", "namespace": STAND_IN});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}});
    rejection(cluster, &[], &[pod])
        .await
        .is_some_and(|reasons| reasons.contains("violates PodSecurity"))
}

/// Why the API server would not create the objects.
async fn rejection(cluster: &Cluster, flags: &[String], objects: &[Value]) -> Option<String> {
    let mut arguments = vec!["create", "--dry-run=server", "--validate=false", "-o=name"];
    arguments.extend(flags.iter().map(String::as_str));
    kubectl(cluster, &arguments, objects)
        .await
        .err()
        .map(|failure| objects::reasons(failure.cause()))
}

/// Runs a command on objects of any namespace.
async fn kubectl(
    cluster: &Cluster,
    arguments: &[&str],
    objects: &[Value],
) -> Result<String, Failure> {
    let mut kubectl = cluster.configure(Command::new("kubectl"));
    kubectl
        .args(["--context", &cluster.context, "--namespace="])
        .args(arguments)
        .arg("--filename=-");

    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    let action = arguments.first().unwrap_or(&"");
    execute(kubectl, &list, action)
        .await
        .map_err(|failure| failure.with_kind(Kind::Refused))
}
