//! Server-side dry runs: admission control decides about the real objects, and the API server
//! stores nothing.

mod objects;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::process::Command;

use self::objects::{Plan, STAND_IN};
use super::checks::{Check, warn};
use super::facts::Facts;
use super::{AGENT, Progress, problem};
use crate::failure::{Failure, Kind};
use crate::kubectl::{Cluster, ToolError, execute, parse_objects};
use crate::kubernetes::{Object, decode_all};
use crate::values::Values;

/// The dry runs for one cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DryRun<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) facts: &'a Facts,
    /// All chart values, with the defaults.
    pub(crate) values: &'a Values,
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

type SelfSubjectReview = Object<IgnoredAny, ReviewStatus>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ReviewStatus {
    user_info: UserInfo,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct UserInfo {
    groups: Vec<String>,
}

impl DryRun<'_> {
    pub(crate) async fn run(&self, manifests: &str) -> Result<Verdict, Failure> {
        let objects = objects::parse(manifests)?;
        if objects.is_empty() {
            return Ok(Verdict::default());
        }

        let plan = self.plan(&objects).await?;
        let (of_chart, of_pods, of_agent) = tokio::join!(
            self.create(Check::Objects, &plan.new_objects),
            self.create(Check::Pods, &plan.pods),
            self.write_as_agent(&plan.namespace)
        );
        let rejections = [
            (Check::Objects, of_chart),
            (Check::Pods, of_pods),
            (Check::AgentWrites, of_agent),
        ];

        let used_stand_in = plan.namespace != self.cluster.namespace;
        let mut problems = Vec::new();
        for (check, rejection) in rejections {
            let Some(reasons) = rejection else { continue };
            let failure = self.describe(check, &reasons, used_stand_in);

            // The pods that run already count against the quota, and may stay or be replaced one by
            // one.
            if check == Check::Pods
                && plan.is_installed
                && reasons
                    .lines()
                    .all(|line| ToolError::classify(line) == ToolError::Quota)
            {
                warn(&failure);
            } else {
                problems.push(check.failed(failure));
            }
        }

        Ok(Verdict {
            problems,
            used_stand_in,
        })
    }

    /// Reads which objects exist, and prints which namespaces are missing.
    async fn plan(&self, objects: &[Value]) -> Result<Plan, Failure> {
        let system = &self.cluster.namespace;
        let get = ["get", "--ignore-not-found", "-o=json"];
        let found = kubectl(self.cluster, &get, &objects::with_namespaces(objects)?).await?;
        let existing: Vec<Object> = decode_all(&parse_objects(&found)?)?;
        let plan = Plan::new(objects, &existing, system)?;

        if plan.namespace != *system {
            self.progress.step(format_args!(
                "{system} does not exist yet, so the dry runs use the namespace {STAND_IN}"
            ));
        }
        for namespace in &plan.untested_namespaces {
            self.progress.step(format_args!(
                "{namespace} does not exist yet, so its objects get no dry run"
            ));
        }

        Ok(plan)
    }

    /// Why the API server would not create the objects, unless the check is skipped.
    async fn create(&self, check: Check, objects: &[Value]) -> Option<String> {
        if self.skipped.contains(&check) || objects.is_empty() {
            return None;
        }
        rejection(self.cluster, &[], objects).await
    }

    fn describe(&self, check: Check, reasons: &str, used_stand_in: bool) -> Failure {
        let (what, next) = match check {
            Check::Pods => (
                "pods of Isthmus",
                "allow them, or change the values resources, podSecurityContext or securityContext of the component; \
                 DaemonSets need a privileged namespace, which nodeNamespace selects",
            ),
            Check::AgentWrites => (
                "the objects of an import",
                "allow them for the ServiceAccount isthmus-agent",
            ),
            _ => (
                "objects of the chart",
                "allow them, or change the chart values",
            ),
        };

        let mut next = next.to_owned();
        if used_stand_in {
            next += &format!(
                "; if that rule is only for {STAND_IN}, create the namespace {} first",
                self.cluster.namespace
            );
        }

        problem(
            format!("{} rejects {what}: {reasons}", self.cluster.context),
            next,
        )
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
        if skipped.contains(&Check::AgentWrites) || !values.agent.write {
            return None;
        }

        let import = objects::import(namespace, facts);
        let mut flags = vec![format!(
            "--as=system:serviceaccount:{}:{AGENT}",
            cluster.namespace
        )];
        let mut result = rejection(cluster, &flags, &import).await;
        let mut identity = "the agent";

        if is_unauthorized(result.as_deref()) {
            let user = cluster
                .run(&["auth", "whoami", "-o=json"])
                .await
                .unwrap_or_default();

            let user: SelfSubjectReview = serde_json::from_str(&user).unwrap_or_default();
            let of_agent = [
                "system:serviceaccounts".to_owned(),
                format!("system:serviceaccounts:{}", cluster.namespace),
            ];
            let groups = user.status.user_info.groups.into_iter();

            flags.extend(
                groups
                    .chain(of_agent)
                    .map(|group| format!("--as-group={group}")),
            );

            result = rejection(cluster, &flags, &import).await;
            identity = "the agent, with the permissions of your groups";
        }

        if is_unauthorized(result.as_deref()) {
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
    let reasons = rejection(cluster, &[], &[pod]).await;
    reasons.as_deref().map(ToolError::classify) == Some(ToolError::PodSecurity)
}

fn is_unauthorized(reasons: Option<&str>) -> bool {
    reasons.map(ToolError::classify) == Some(ToolError::NotPermitted)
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
