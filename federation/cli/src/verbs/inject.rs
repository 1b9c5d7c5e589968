//! `inject`: adds sidecars to manifests, as the webhook of the agent does for new pods.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use agent_inject::manifest::inject_manifest;
use agent_inject::{ProxyUser, Settings, texts};
use federation_model::Namespace;
use serde_json::Value;

use crate::arguments::{Format, InjectArgs, KubectlArgs};
use crate::failure::{Failure, Kind};
use crate::json::decode_lossy;
use crate::kubectl;
use crate::kubernetes::Object;
use crate::output::{note, write};

/// Reads manifests, adds the sidecars, and prints the result.
pub async fn run(arguments: &InjectArgs, output: Format) -> Result<(), Failure> {
    let documents = parse(&read(&arguments.filename)?)?;
    let (settings, users) = match &arguments.settings {
        Some(file) => (
            parse_settings(&read(file)?, &file.display().to_string())?,
            BTreeMap::new(),
        ),
        None => (
            published_settings(&arguments.cluster).await?,
            users(&arguments.cluster, &documents).await,
        ),
    };

    write(inject(documents, &settings, &users, output)?.as_bytes())
}

fn invalid(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Kind::Usage, format!("cannot read the manifests: {error}"))
}

fn parse(manifests: &str) -> Result<Vec<Value>, Failure> {
    serde_saphyr::from_multiple(manifests).map_err(|error| invalid(&error))
}

/// The users that the namespaces of the documents prescribe. A pipeline may create a namespace
/// later, or lack the permission to read it.
async fn users(cluster: &KubectlArgs, documents: &[Value]) -> BTreeMap<String, ProxyUser> {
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

fn inject(
    documents: Vec<Value>,
    settings: &Settings,
    users: &BTreeMap<String, ProxyUser>,
    output: Format,
) -> Result<String, Failure> {
    let mut texts = Vec::new();
    for mut document in documents {
        for injection in inject_manifest(&mut document, settings, users) {
            match injection.result {
                Ok(()) => {}
                Err(reason) if reason.is_expected() => {}
                Err(invalid) if invalid.rejects_pod() => {
                    return Err(Failure::new(
                        Kind::Usage,
                        format!("{}: {invalid}", injection.object),
                    ));
                }
                Err(reason) => note(format_args!(
                    "{} gets no sidecar: {reason}",
                    injection.object
                )),
            }
        }

        texts.push(match output {
            Format::Json => {
                serde_json::to_string(&document).map_err(|error| invalid(&error))? + "\n"
            }
            Format::Table => serde_saphyr::to_string(&document).map_err(|error| invalid(&error))?,
        });
    }

    Ok(texts.join(if output == Format::Json { "" } else { "---\n" }))
}

fn read(file: &Path) -> Result<String, Failure> {
    let read = if file == Path::new("-") {
        let mut text = String::new();
        std::io::stdin().read_to_string(&mut text).map(|_| text)
    } else {
        std::fs::read_to_string(file)
    };

    read.map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("cannot read {}: {error}", file.display()),
        )
    })
}

fn parse_settings(text: &str, source: &str) -> Result<Settings, Failure> {
    serde_json::from_str(text).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("{source} has no valid settings: {error}"),
        )
    })
}

async fn published_settings(cluster: &KubectlArgs) -> Result<Settings, Failure> {
    let field = format!(
        "jsonpath={{.data.{}}}",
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

    let text = kubectl::run(cluster.context.as_deref(), &get).await?;
    if text.is_empty() {
        return Err(Failure::new(Kind::Refused, "the cluster has no sidecars")
            .hint("enable them in the chart (sidecars.enabled=true), or give --settings FILE"));
    }

    parse_settings(&text, "the ConfigMap isthmus-ca")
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
        super::inject(parse(manifests)?, &settings(), &users, Format::Table)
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
