//! `inject`: adds sidecars to manifests, as the webhook of the agent does for new pods.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use agent_inject::manifest::{Injection, inject_manifest};
use agent_inject::{ProxyUser, Settings, texts};
use agent_manifests::limits::MAX_FILE_BYTES;
use agent_manifests::yaml::{self, Node};
use agent_objects::source_state::Severity;
use federation_model::{Namespace, printable};
use federation_trust::pem::text_of_file;
use serde_json::Value;

use crate::arguments::{Format, InjectArgs, KubectlArgs};
use crate::failure::{Failure, Kind};
use crate::json::decode_lossy;
use crate::kubernetes::Object;
use crate::output::{note, write};
use crate::{input, kubectl};

/// Maximum size of the file with the settings, in bytes.
const MAX_SETTINGS_BYTES: u64 = 1024 * 1024;

/// Reads manifests, adds the sidecars, and prints the result.
pub async fn run(arguments: &InjectArgs, output: Format) -> Result<(), Failure> {
    let file = input::read(&arguments.filename, MAX_FILE_BYTES)?;
    let documents = parse(&file, &input::name(&arguments.filename))?;
    let (settings, users) = match &arguments.settings {
        Some(path) => (read_settings(path)?, BTreeMap::new()),
        None => (
            published_settings(&arguments.cluster).await?,
            users(&arguments.cluster, &documents).await,
        ),
    };

    write(inject(&file, documents, &settings, &users, output)?.as_bytes())
}

fn parse(file: &[u8], name: &str) -> Result<Vec<Node>, Failure> {
    yaml::documents(file).map_err(|error| {
        let problem = error.into_problem(Severity::Error, name);
        Failure::new(Kind::Usage, format!("cannot read the manifests: {problem}"))
    })
}

/// The users that the namespaces of the documents prescribe. A pipeline may create a namespace
/// later, or lack the permission to read it.
async fn users(cluster: &KubectlArgs, documents: &[Node]) -> BTreeMap<String, ProxyUser> {
    let documents: Vec<Value> = documents.iter().map(Node::to_json).collect();
    let items = documents
        .iter()
        .filter_map(|document| document.get("items")?.as_array())
        .flatten();

    let namespace = |object: &Value| decode_lossy::<Object>(object).namespace().parse().ok();

    let namespaces: BTreeSet<Namespace> = documents
        .iter()
        .chain(items)
        .filter_map(namespace)
        .collect();
    let mut users = BTreeMap::new();

    for name in namespaces {
        let get = ["get", "namespace", name.as_str(), "-o", "json"];
        let Ok(text) = kubectl::run(cluster.context.as_deref(), &get).await else {
            continue;
        };

        let annotations = texts(
            &serde_json::from_str(&text).unwrap_or_default(),
            "annotations",
        );
        users.extend(ProxyUser::of_namespace(&annotations).map(|user| (name.to_string(), user)));
    }

    users
}

/// `documents` are those of `file`.
fn inject(
    file: &[u8],
    documents: Vec<Node>,
    settings: &Settings,
    users: &BTreeMap<String, ProxyUser>,
    output: Format,
) -> Result<String, Failure> {
    let mut injected = Vec::new();
    for document in documents {
        let mut value = document.to_json();
        for injection in inject_manifest(&mut value, settings, users) {
            report(&injection)?;
        }
        injected.push((document, value));
    }

    match output {
        Format::Json => {
            let lines = injected.iter().map(|(_, value)| value.to_string() + "\n");
            Ok(lines.collect())
        }
        Format::Table => yaml::rewrite(file, &injected).map_err(|error| {
            Failure::new(
                Kind::Refused,
                format!("cannot write the manifests: {error}"),
            )
        }),
    }
}

/// Fails if the webhook would reject the pod, and warns if the pod gets no sidecar.
fn report(injection: &Injection) -> Result<(), Failure> {
    let Err(reason) = &injection.result else {
        return Ok(());
    };

    let object = printable::line(&injection.object);
    let cause = reason.to_string();
    let cause = printable::line(&cause);
    if reason.is_expected() {
        return Ok(());
    }
    if reason.rejects_pod() {
        return Err(Failure::new(Kind::Usage, format!("{object}: {cause}")));
    }

    note(format_args!("{object} gets no sidecar: {cause}"));
    Ok(())
}

fn read_settings(path: &Path) -> Result<Settings, Failure> {
    let text = text_of_file(input::read(path, MAX_SETTINGS_BYTES)?)
        .map_err(|error| input::unreadable(path, error))?;
    parse_settings(&text, &input::name(path))
}

fn parse_settings(text: &str, source: &str) -> Result<Settings, Failure> {
    serde_json::from_str(text).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("{source} has no valid settings: {error}"),
        )
    })
}

/// The UID of the ConfigMap is the salt: it is random, and the same in each run.
async fn published_settings(cluster: &KubectlArgs) -> Result<Settings, Failure> {
    let field = format!(
        "jsonpath={{.metadata.uid}} {{.data.{}}}",
        agent_inject::SETTINGS_FILE.replace('.', "\\.")
    );

    let get = [
        "--namespace",
        &cluster.system_namespace,
        "get",
        "configmap",
        "isthmus-ca",
        "-o",
        &field,
    ];

    let output = kubectl::run(cluster.context.as_deref(), &get).await?;
    let (uid, text) = output.split_once(' ').unwrap_or_default();
    if text.is_empty() {
        return Err(Failure::new(Kind::Refused, "the cluster has no sidecars")
            .hint("enable them in the chart (sidecars.enabled=true), or give --settings FILE"));
    }

    Ok(Settings {
        salt: uid.to_owned(),
        ..parse_settings(text, "the ConfigMap isthmus-ca")?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> Settings {
        let settings = r#"{"cluster": "east", "trust_domain": "east.lab", "agent": "isthmus-agent.isthmus-system.svc:15012",
            "ca_config_map": "isthmus-ca", "proxy_image": "envoy:1", "capture_image": "isthmus:1"}"#;
        parse_settings(settings, "test").unwrap()
    }

    fn inject(manifests: &str) -> Result<String, Failure> {
        let users = [(
            "ranged".to_owned(),
            ProxyUser {
                uid: 5999,
                gid: 5999,
            },
        )]
        .into();
        let file = manifests.as_bytes();
        super::inject(
            file,
            parse(file, "test")?,
            &settings(),
            &users,
            Format::Table,
        )
    }

    #[test]
    fn sidecar_gets_the_user_of_its_namespace() {
        for (namespace, expected) in [("ranged", "runAsUser: 5999"), ("other", "runAsUser: 1337")] {
            let list =
                format!("kind: List\nitems: [{{kind: Pod, metadata: {{namespace: {namespace}}}}}]");
            assert!(inject(&list).unwrap().contains(expected), "{namespace}");
        }
    }

    #[test]
    fn every_pod_of_a_manifest_gets_a_sidecar() {
        let pod = "{metadata: {labels: {app: web}}, spec: {containers: [{name: web}]}}";
        let manifests = format!(
            "# A comment\nkind: Deployment\nmetadata: {{name: web}}\nspec:\n  template: {pod}\n---\n\
             kind: CronJob\nmetadata: {{name: clean}}\nspec: {{jobTemplate: {{spec: {{template: {pod}}}}}}}\n---\n\
             kind: List\nitems:\n- {{kind: Pod, spec: {{containers: []}}}}\n- {{kind: Service, metadata: {{name: web}}}}\n"
        );

        let injected = inject(&manifests).unwrap();
        assert_eq!(
            injected.matches("name: isthmus-proxy").count(),
            3,
            "{injected}"
        );

        let again = inject(&injected).unwrap();
        assert_eq!(again, injected, "a second run changes nothing");
    }

    #[test]
    fn pods_can_opt_out_and_errors_name_the_object() {
        let labeled = "kind: Pod\nmetadata: {name: a, labels: {isthmus.dev/inject: disabled}}\nspec: {containers: []}\n";
        assert!(!inject(labeled).unwrap().contains("isthmus-proxy"));

        let invalid = "kind: Pod\nmetadata: {name: a, annotations: {isthmus.dev/exclude-inbound-ports: x}}\nspec: {}\n";
        let failure = inject(invalid).unwrap_err();
        assert!(
            failure
                .cause()
                .starts_with("Pod a: annotation isthmus.dev/exclude-inbound-ports"),
            "{failure}"
        );
    }
}
