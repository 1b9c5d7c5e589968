//! Reads and writes the objects of one cluster.

use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::process::Command;
use zeroize::Zeroizing;

use super::credential_plugin::authenticate_with;
use super::{ForwardedPort, ToolError, command, execute, forward_with, run};
use crate::failure::{Failure, Kind};
use crate::kubernetes::{List, decode_all, decode_object, kind_of};

/// The owner of the fields that the CLI applies.
pub(crate) const FIELD_MANAGER: &str = "isthmus-cli";

/// A cluster with its system namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) context: String,
    /// The paths in `KUBECONFIG` when the cluster was selected. Operators may have one file for
    /// each cluster.
    kubeconfig: Vec<PathBuf>,
    pub(crate) namespace: String,
}

impl Cluster {
    /// Selects a context, by default the current one. Does not connect.
    pub(crate) async fn open(context: Option<&str>, namespace: &str) -> Result<Self, Failure> {
        let context = match context {
            Some(context) => context.to_owned(),
            None => run(None, &["config", "current-context"])
                .await?
                .trim()
                .to_owned(),
        };

        let paths = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let kubeconfig = std::env::split_paths(&paths)
            .filter_map(|path| std::path::absolute(path).ok())
            .collect();

        Ok(Self {
            context,
            kubeconfig,
            namespace: namespace.to_owned(),
        })
    }

    /// Lets the credential plugin of this cluster talk to the user.
    pub(crate) async fn authenticate(&self) {
        authenticate_with(|| self.configure(command(Some(&self.context)))).await;
    }

    /// The same cluster with another namespace.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            ..self.clone()
        }
    }

    /// Gives a command the kubeconfig and the namespace.
    pub(crate) fn configure(&self, mut command: Command) -> Command {
        command.env(
            "KUBECONFIG",
            std::env::join_paths(&self.kubeconfig).unwrap_or_default(),
        );
        command.args(["--namespace", &self.namespace]);
        command
    }

    /// The beginning of a command for the operator.
    pub(crate) fn kubectl_text(&self) -> String {
        format!("kubectl --context {} -n {}", self.context, self.namespace)
    }

    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<String, Failure> {
        self.run_with(arguments, "").await
    }

    pub(crate) async fn run_with(
        &self,
        arguments: &[&str],
        input: impl AsRef<[u8]>,
    ) -> Result<String, Failure> {
        let mut kubectl = self.configure(command(Some(&self.context)));

        // `kubectl delete` rejects the objects of other namespaces if it is given one.
        if arguments.contains(&"--all-namespaces") {
            kubectl.arg("--namespace=");
        }

        kubectl.args(arguments);
        execute(
            kubectl,
            input,
            &format!("--context {} {}", self.context, arguments.join(" ")),
        )
        .await
    }

    /// The objects that `kubectl get` finds. Missing objects and kinds are no error.
    pub(crate) async fn get(&self, arguments: &[&str]) -> Result<Vec<Value>, Failure> {
        parse_objects(&unless_kind_is_missing(
            self.run(&[&["get", "--ignore-not-found", "-o", "json"], arguments].concat())
                .await,
        )?)
    }

    /// The objects of [`Self::get`], decoded as one type.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        arguments: &[&str],
    ) -> Result<Vec<T>, Failure> {
        decode_all(&self.get(arguments).await?)
    }

    /// The object with this name, if it exists.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        kind: &str,
        name: &str,
    ) -> Result<Option<T>, Failure> {
        Ok(self.list(&[kind, name]).await?.pop())
    }

    /// Creates objects, and returns them as the API server does.
    pub(crate) async fn create(&self, items: &[Value]) -> Result<Vec<Value>, Failure> {
        parse_objects(
            &self
                .run_with(
                    &["create", "--validate=false", "-o", "json", "-f", "-"],
                    list(items),
                )
                .await?,
        )
    }

    /// Creates or updates objects. Server-side apply leaves no copy of a Secret in its annotations.
    pub(crate) async fn apply(&self, items: &[Value]) -> Result<(), Failure> {
        let apply = [
            "apply",
            "--server-side",
            "--force-conflicts",
            "--field-manager",
            FIELD_MANAGER,
            "--validate=false",
            "-f",
            "-",
        ];

        self.run_with(&apply, list(items)).await.map(drop)
    }

    /// Creates or updates a Secret in the system namespace.
    pub(crate) async fn apply_secret(&self, name: &str, files: Value) -> Result<(), Failure> {
        let metadata = json!({"name": name, "labels": {"app.kubernetes.io/part-of": "isthmus"}});
        self.apply(&[
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": files}),
        ])
        .await
    }

    /// A text file of a Secret in the system namespace, if the Secret exists.
    pub(crate) async fn secret_file(
        &self,
        name: &str,
        file: &str,
    ) -> Result<Option<Zeroizing<String>>, Failure> {
        let template = format!("go-template={{{{index .data {file:?} | base64decode}}}}");
        let text = Zeroizing::new(
            self.run(&["get", "--ignore-not-found", "secret", name, "-o", &template])
                .await?,
        );

        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    pub(crate) async fn forward(&self, pod: &str, port: u16) -> Result<ForwardedPort, Failure> {
        forward_with(self.configure(command(Some(&self.context))), pod, port).await
    }
}

fn list(items: &[Value]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

pub(super) fn unless_kind_is_missing(result: Result<String, Failure>) -> Result<String, Failure> {
    match result {
        Err(failure) if failure.is(ToolError::UnknownKind) => Ok(String::new()),
        result => result,
    }
}

/// `kubectl` prints nothing, one object, several objects, or a List.
pub(crate) fn parse_objects(output: &str) -> Result<Vec<Value>, Failure> {
    let mut objects = Vec::new();
    for document in serde_json::Deserializer::from_str(output).into_iter::<Value>() {
        let document = document.map_err(|error| {
            Failure::new(
                Kind::Refused,
                format!("kubectl printed invalid JSON: {error}"),
            )
        })?;

        match kind_of(&document) {
            "List" => objects.extend(decode_object::<List>(&document)?.items),
            _ => objects.push(document),
        }
    }

    Ok(objects)
}
