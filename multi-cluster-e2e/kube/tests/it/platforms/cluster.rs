//! An API server that takes the objects of one platform after the other, and the CLI for it.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_kube::options::ADMIN;
use multi_cluster_e2e_kube::{ApiServer, Kind, Objects, Options};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::cache;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Cluster {
    pub(super) api: ApiServer,
    pub(super) objects: Objects,
    home: TempDir,
    loaded: Vec<Value>,
    generation: u32,
}

/// The result of a command.
pub(super) struct Run {
    pub(super) succeeded: bool,
    pub(super) manifests: String,
    pub(super) messages: String,
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn identify(object: &Value) -> (Kind, &str, &str) {
    let leaked = |pointer| -> &'static str { text(object, pointer).to_owned().leak() };
    let api_version = leaked("/apiVersion");
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    (
        Kind::new(group, version, leaked("/kind")),
        text(object, "/metadata/namespace"),
        text(object, "/metadata/name"),
    )
}

fn has_policy(objects: &[Value]) -> bool {
    objects
        .iter()
        .any(|object| text(object, "/kind") == "ValidatingAdmissionPolicy")
}

impl Cluster {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let api = ApiServer::start(Options {
            audit: true,
            ..Options::default()
        })
        .await?;

        Ok(Self {
            objects: api.objects().await?,
            api,
            home: TempDir::new()?,
            loaded: Vec::new(),
            generation: 0,
        })
    }

    /// Replaces the objects of the previous call by those of these files in `platforms/`.
    pub(super) async fn load(&mut self, names: &[&str]) -> anyhow::Result<()> {
        let previous = std::mem::take(&mut self.loaded);
        for object in previous.iter().rev() {
            let (kind, namespace, name) = identify(object);
            if kind == Kind::NAMESPACE {
                // No controller would finish a deletion. This removes the labels.
                self.objects.create_namespace(name).await?;
            } else {
                self.objects.delete(kind, namespace, name).await?;
                self.objects
                    .wait_deleted(kind, (namespace, name), TIMEOUT)
                    .await?;
            }
        }

        if has_policy(&previous) {
            self.wait_for_policies().await?;
        }

        for name in names {
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("platforms/{name}.yaml"));
            self.loaded.extend(serde_saphyr::from_multiple::<Value>(
                &std::fs::read_to_string(file)?,
            )?);
        }

        for object in &self.loaded {
            // The kind of a new CRD takes a moment.
            let apply = || async {
                Ok(Condition::from_result(
                    self.objects.apply(object.clone()).await,
                ))
            };

            wait_until("the object to be accepted", TIMEOUT, apply).await?;
            if let Some(status) = object.get("status") {
                let (kind, namespace, name) = identify(object);
                self.objects
                    .set_status(kind, namespace, name, status)
                    .await?;
            }
        }

        if has_policy(&self.loaded) {
            self.wait_for_policies().await?;
        }

        Ok(())
    }

    /// The API server reloads all admission policies together, so a change of one shows that the
    /// earlier changes apply.
    async fn wait_for_policies(&mut self) -> anyhow::Result<()> {
        self.generation += 1;
        let message = format!("generation {}.", self.generation);
        let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["podtemplates"]});
        let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false", "message": message}]});
        let binding = json!({"policyName": "marker", "validationActions": ["Deny"]});

        for (kind, spec) in [
            ("ValidatingAdmissionPolicy", policy),
            ("ValidatingAdmissionPolicyBinding", binding),
        ] {
            let api_version = "admissionregistration.k8s.io/v1";
            self.objects.apply(json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "marker"}, "spec": spec})).await?;
        }

        let template = json!({
            "apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "marker", "namespace": "default"},
            "template": {"spec": {"containers": [{"name": "a", "image": "a"}]}},
        });

        let poll = || async {
            let result = format!("{:?}", self.objects.apply(template.clone()).await);
            Ok(if result.contains(&message) {
                Condition::Met(())
            } else {
                Condition::NotMet(result)
            })
        };

        wait_until("the admission policies to apply", TIMEOUT, poll)
            .await
            .map(drop)
    }

    /// Runs `isthmus install --dry-run` without a terminal, and with these arguments, separated by
    /// spaces.
    pub(super) fn install(&self, arguments: &str) -> anyhow::Result<Run> {
        let mut isthmus = Command::new(Binaries::locate()?.program("isthmus")?);
        let tools = cache::path("ISTHMUS_KUBERNETES", "kubernetes");
        let helm = cache::path("ISTHMUS_HELM", "kubernetes/helm");
        isthmus.env_clear().env(
            "PATH",
            std::env::join_paths([helm.parent().context("no directory")?, &tools])?,
        );

        // Garbage collection is a large part of the CPU time of kubectl and helm.
        isthmus
            .env("HOME", self.home.path())
            .env("KUBECONFIG", self.api.kubeconfig(ADMIN)?)
            .env("GOGC", "400");

        // The CRDs are the same on each platform, and slow to render.
        let groups = [
            "isthmus",
            "multicluster",
            "about",
            "istioNetworking",
            "istioSecurity",
            "istioTelemetry",
        ];

        let without_crds = groups.map(|group| format!("--set=crds.{group}=false"));
        let output = isthmus
            .args(["install", "--dry-run"])
            .args(without_crds)
            .args(arguments.split_whitespace())
            .output()?;

        Ok(Run {
            succeeded: output.status.success(),
            manifests: String::from_utf8(output.stdout)?,
            messages: String::from_utf8(output.stderr)?,
        })
    }
}
