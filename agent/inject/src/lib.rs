//! Adds a sidecar to a pod: a container that redirects its connections, and an Envoy. Pure.
//!
//! Reading order: [`Settings`] → [`ProxyUser`] → [`options`] (the pod's annotations) → [`capture`]
//! (redirection) → [`client_address`] → [`probes`] → [`scrape`] → [`bootstrap`] (Envoy's
//! configuration) → [`containers`] → [`inject`] → [`manifest`] → [`node_capture`]. [`gateway`] has
//! the objects for the Envoys of a Gateway, and [`ambient`] what pods without a sidecar need.

pub mod ambient;
pub mod bootstrap;
pub mod capture;
pub mod client_address;
mod containers;
pub mod fields;
pub mod gateway;
pub mod istio;
pub mod manifest;
pub mod node_capture;
pub mod options;
pub mod probes;
pub mod resources;
pub mod scrape;
mod user;

use agent_data_plane::workload_info::WorkloadInfo;
use federation_model::{ClusterId, TrustDomain};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

pub use self::client_address::ClientAddress;
use self::client_address::FixedSource;
pub use self::containers::PROXY as PROXY_CONTAINER;
use self::options::{Annotations, InvalidAnnotation, PodOptions};
use self::resources::DefaultResources;
pub use self::user::ProxyUser;

/// The label of pods with a sidecar. The agent watches these pods.
pub const SIDECAR_LABEL: &str = "isthmus.dev/sidecar";
/// The release of the agent that added the sidecar. `isthmus upgrade` lists pods with another one.
pub const VERSION_ANNOTATION: &str = "isthmus.dev/sidecar-version";
/// The file with the [`Settings`] as JSON, in the ConfigMap with the CA certificates.
pub const SETTINGS_FILE: &str = "injection.json";
/// The label of nodes with their operating system.
const OS_LABEL: &str = "kubernetes.io/os";
/// Containers of other meshes. A pod with one of them is captured already.
const OTHER_SIDECARS: [&str; 3] = ["istio-proxy", "linkerd-proxy", "kuma-sidecar"];

/// What is the same for all pods of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub cluster: ClusterId,
    /// The trust domain of its workloads.
    pub trust_domain: TrustDomain,
    /// The agent (`host:port`) that configures the sidecars.
    pub agent: String,
    /// The ConfigMap with the CA certificates for the agent, in the namespace of the pod.
    pub ca_config_map: String,
    /// The image with Envoy.
    pub proxy_image: String,
    /// The image with `nft` for the init container that redirects connections. `None`: a component
    /// on each node does it.
    #[serde(default)]
    pub capture_image: Option<String>,
    /// Whether Istio's annotations mean the same as ours.
    #[serde(default)]
    pub istio_annotations: bool,
    /// Whether proxies start as in Istio: they listen on its status port, and remove `#fragment`
    /// from paths instead of rejecting them.
    #[serde(default)]
    pub istio_semantics: bool,
    /// Secrets for pulling the images, in the namespace of the pod.
    #[serde(default)]
    pub pull_secrets: Vec<String>,
    /// CPU and memory of sidecars without annotations.
    #[serde(default, with = "resources::published")]
    pub resources: DefaultResources,
    /// What the applications of pods without an annotation see as the address of their clients.
    #[serde(default)]
    pub client_address: ClientAddress,
    /// Whether proxies report the standard metrics, and follow Telemetry resources.
    #[serde(default)]
    pub telemetry: bool,
    /// The release of the agent.
    #[serde(default)]
    pub version: Option<String>,
    /// The user of the added containers. Only this field depends on the namespace.
    #[serde(skip)]
    pub user: ProxyUser,
    /// Makes the secret of the probes unknown to a reader of the original manifest. It differs for
    /// each pod, or for each cluster after `isthmus inject`, whose result must not change with each
    /// run.
    #[serde(skip)]
    pub salt: String,
}

impl Settings {
    /// The settings for a namespace, which may prescribe a user.
    #[must_use]
    pub fn with_user(&self, user: Option<ProxyUser>) -> Self {
        Self {
            user: user.unwrap_or_default(),
            ..self.clone()
        }
    }
}

/// Why a pod gets no sidecar.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotInjected {
    /// It says so.
    #[error("it has {}: \"false\"", istio::INJECT)]
    Declined,
    /// Redirection would affect the whole node.
    #[error("it uses the network of its node (hostNetwork)")]
    HostNetwork,
    /// Envoy and the redirection need Linux.
    #[error("it runs on Windows")]
    Windows,
    /// It has a sidecar.
    #[error("it already has the sidecar {0}")]
    HasSidecar(String),
    /// The connections of this container would not be redirected.
    #[error(
        "container {0} runs as user {1}, which is that of the sidecar; use another user, or the label isthmus.dev/inject=disabled"
    )]
    ProxyUser(String, u32),
    /// An annotation is invalid. The pod must not start without the capture that it asks for.
    #[error(transparent)]
    Annotation(#[from] InvalidAnnotation),
}

impl NotInjected {
    /// Whether the pod must not start: it could have a sidecar, and no policy would protect it
    /// without one.
    pub fn rejects_pod(&self) -> bool {
        matches!(self, Self::ProxyUser(..) | Self::Annotation(_))
    }

    /// Whether the author of the pod knows: it has our sidecar already, as after `isthmus inject`,
    /// or declines it.
    pub fn is_expected(&self) -> bool {
        *self == Self::Declined || *self == Self::HasSidecar(containers::PROXY.to_owned())
    }
}

/// Adds the sidecar. `pod` is a Pod or the template of one; on error it is unchanged.
///
/// # Errors
/// If the pod cannot have a sidecar.
pub fn inject(pod: &mut Value, settings: &Settings) -> Result<(), NotInjected> {
    let mut annotations = texts(pod, "annotations");

    let mut translated = Annotations::new();
    if settings.istio_annotations {
        if declines_injection(&annotations) || declines_injection(&texts(pod, "labels")) {
            return Err(NotInjected::Declined);
        }

        translated = istio::translate(&annotations);
        annotations.extend(translated.clone());
    }

    let mut options = PodOptions::parse(&annotations).map_err(|mut invalid| {
        if translated.contains_key(invalid.annotation) {
            invalid.annotation = istio::name_of(invalid.annotation);
        }
        invalid
    })?;

    if settings.istio_annotations {
        istio::add_options(&annotations, &mut options)?;
        if istio::is_gateway(&annotations) && gateway::injected::complete(pod, settings, &options) {
            add_volumes(object(pod, "spec"), settings, &options);
            return Ok(());
        }
    }

    check(pod, settings.user)?;
    let has_status_port = has_status_port(pod, settings);

    let mut scrape_targets = if settings.telemetry {
        scrape::targets(&annotations)
    } else {
        None
    };

    // Annotations that name the status port lead to the proxy already.
    scrape_targets
        .take_if(|all| has_status_port && all.iter().any(|it| it.port == bootstrap::STATUS_PORT));

    let scrape = if scrape_targets.is_some() {
        scrape::annotations()
    } else {
        Default::default()
    };

    // A capture DaemonSet reads the default of the cluster from the annotation.
    let client_address = options.client_address.unwrap_or(settings.client_address);
    options.client_address = Some(client_address);
    translated.insert(
        options::CLIENT_ADDRESS.to_owned(),
        client_address.as_str().to_owned(),
    );

    let probe_secret = probes::secret(pod, &settings.salt);
    let for_bootstrap = bootstrap::Pod {
        client_address,
        is_gateway: false,
        has_status_port,
        application: WorkloadInfo::new("", "", &texts(pod, "labels")).canonical_service,
        probes: probes::redirect(pod, &probe_secret),
        probe_secret,
        scrape_targets: scrape_targets.unwrap_or_default(),
    };

    add_containers(pod, settings, &options, &for_bootstrap);
    // The agent reads only our names.
    add_metadata(pod, settings, translated.into_iter().chain(scrape));
    Ok(())
}

fn declines_injection(texts: &Annotations) -> bool {
    texts
        .get(istio::INJECT)
        .is_some_and(|value| value == "false")
}

fn add_containers(
    pod: &mut Value,
    settings: &Settings,
    options: &PodOptions,
    for_bootstrap: &bootstrap::Pod,
) {
    // The pod stays JSON, because the typed Pod drops fields that k8s-openapi does not know.
    let spec = object(pod, "spec");
    let capture = settings
        .capture_image
        .as_ref()
        .map(|image| containers::capture(image, options, settings.user));
    let mut proxy = json!(containers::proxy(settings, options, for_bootstrap));
    array(as_object(&mut proxy), "volumeMounts").extend(options.mounts.clone());

    // First, so that other init containers can use the network.
    array(spec, "initContainers").splice(
        0..0,
        capture
            .map(|capture| json!(capture))
            .into_iter()
            .chain([proxy]),
    );

    add_volumes(spec, settings, options);

    let sources = [client_address::CLIENTS, client_address::PROBES];
    array(spec, "hostAliases").extend(sources.into_iter().flat_map(FixedSource::host_aliases));
}

fn add_metadata(
    pod: &mut Value,
    settings: &Settings,
    annotations: impl Iterator<Item = (String, String)>,
) {
    let metadata = object_value(pod, "metadata");
    object(metadata, "labels").insert(SIDECAR_LABEL.to_owned(), json!("envoy"));

    for (annotation, value) in annotations {
        object(metadata, "annotations").insert(annotation, value.into());
    }
    if let Some(version) = &settings.version {
        object(metadata, "annotations").insert(VERSION_ANNOTATION.to_owned(), json!(version));
    }
}

/// Whether the proxy listens on Istio's status port. It leaves the port to a container that
/// declares it, and to the node.
fn has_status_port(pod: &Value, settings: &Settings) -> bool {
    let list = |name| {
        field(pod, &["spec", name])
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };

    let others = list("initContainers")
        .chain(list("containers"))
        .filter(|it| it["name"] != "istio-proxy");
    let mut ports = others
        .filter_map(|container| container["ports"].as_array())
        .flatten();
    settings.istio_semantics
        && field(pod, &["spec", "hostNetwork"]) != Some(&Value::Bool(true))
        && !ports.any(|port| port["containerPort"] == bootstrap::STATUS_PORT)
}

/// Adds the volumes and pull secrets that the proxy needs.
fn add_volumes(spec: &mut Map<String, Value>, settings: &Settings, options: &PodOptions) {
    array(spec, "volumes").extend(
        [json!(containers::volume(settings))]
            .into_iter()
            .chain(options.volumes.clone()),
    );
    add_pull_secrets(spec, settings);
}

fn add_pull_secrets(spec: &mut Map<String, Value>, settings: &Settings) {
    for name in &settings.pull_secrets {
        let secrets = array(spec, "imagePullSecrets");
        let secret = json!({ "name": name });
        if !secrets.contains(&secret) {
            secrets.push(secret);
        }
    }
}

/// Whether a pod can run only on Windows nodes.
fn is_for_windows(pod: &Value) -> bool {
    [["spec", "os", "name"], ["spec", "nodeSelector", OS_LABEL]]
        .iter()
        .any(|path| field(pod, path).is_some_and(|os| os == "windows"))
}

fn check(pod: &Value, ProxyUser { uid, .. }: ProxyUser) -> Result<(), NotInjected> {
    if is_for_windows(pod) {
        return Err(NotInjected::Windows);
    }
    if field(pod, &["spec", "hostNetwork"]) == Some(&Value::Bool(true)) {
        return Err(NotInjected::HostNetwork);
    }

    let list = |name| {
        field(pod, &["spec", name])
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };

    let name = |container: &Value| {
        field(container, &["name"])
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };

    let user = |of: &Value| field(of, &["securityContext", "runAsUser"]).and_then(Value::as_u64);
    let user_of_pod = field(pod, &["spec"]).and_then(user);
    let mut names = list("initContainers").chain(list("containers")).map(name);
    if let Some(sidecar) =
        names.find(|name| name == containers::PROXY || OTHER_SIDECARS.contains(&name.as_str()))
    {
        return Err(NotInjected::HasSidecar(sidecar));
    }

    // Istio recommends this user for init containers that need the network, so those that end
    // before the application starts may have it.
    let mut lasting = list("initContainers")
        .filter(|container| container.get("restartPolicy").is_some())
        .chain(list("containers"));

    match lasting.find(|container| user(container).or(user_of_pod) == Some(uid.into())) {
        Some(container) => Err(NotInjected::ProxyUser(name(container), uid)),
        None => Ok(()),
    }
}

/// The labels or annotations of a pod.
pub fn texts(pod: &Value, field_name: &str) -> Annotations {
    let values = field(pod, &["metadata", field_name])
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    values
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// The value at a path of keys.
fn field<'a>(value: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, key| value.get(key))
}

/// The object in a field. It replaces a missing or unusable value.
fn object<'a>(value: &'a mut Value, key: &str) -> &'a mut Map<String, Value> {
    as_object(object_value(value, key))
}

fn object_value<'a>(value: &'a mut Value, key: &str) -> &'a mut Value {
    let field = as_object(value).entry(key).or_insert_with(|| json!({}));
    as_object(field);
    field
}

fn as_object(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(object) => object,
        _ => unreachable!("it was replaced by an object"),
    }
}

fn array<'a>(object: &'a mut Map<String, Value>, key: &str) -> &'a mut Vec<Value> {
    let field = object.entry(key).or_insert_with(|| json!([]));
    if !field.is_array() {
        *field = json!([]);
    }
    match field {
        Value::Array(array) => array,
        _ => unreachable!("it was replaced by an array"),
    }
}

#[cfg(test)]
mod previous_release;
#[cfg(test)]
mod tests;
