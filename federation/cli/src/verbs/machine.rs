//! `machine token`: registers a virtual machine. The cluster stores only the hash of the token.

use std::time::{SystemTime, UNIX_EPOCH};

use agent_data_plane::machine::{
    GRANT_KEY, GROUP_LABEL, Grant, TOKEN_HASH, Token, hash, secret_name,
};
use federation_trust::bundle_set::domain_in_pem;
use rand::distr::{Alphanumeric, SampleString};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::arguments::{ConnectionArgs, MachineTokenArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::json::merged;
use crate::kubectl::Cluster;
use crate::kubernetes::{ConfigMap, Object, Service, decode_object};
use crate::output::{format_age, note, write};

const API_VERSION: &str = "networking.istio.io/v1beta1";

type WorkloadGroup = Object<GroupSpec>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct GroupSpec {
    metadata: crate::kubernetes::Metadata,
    probe: Value,
    /// An [`EntrySpec`] with all its fields.
    template: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EntrySpec {
    address: String,
    service_account: String,
}

pub(super) async fn token(
    connection: &ConnectionArgs,
    arguments: &MachineTokenArgs,
) -> Result<(), Failure> {
    let (namespace, group) = arguments.group.split_once('/').unwrap_or_default();
    let system = Cluster::open(
        arguments.cluster.context.as_deref(),
        &arguments.cluster.system_namespace,
    )
    .await?;
    let cluster = Cluster::open(Some(&system.context), namespace).await?;

    let agent: Service = get(&system, "service", "isthmus-agent").await?;
    if !agent.spec.ports.iter().any(|port| port.name == "machines") {
        let next = "isthmus upgrade --set ambient.machines=true";
        return Err(Failure::new(
            Kind::Refused,
            format!("{} accepts no machines", system.context),
        )
        .hint(next));
    }

    let group: WorkloadGroup = get(&cluster, "workloadgroup", group).await?;
    let probe = serde_json::from_value(group.spec.probe.clone()).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("WorkloadGroup {}: spec.probe: {error}", group.key()),
        )
    })?;

    let machines: Vec<Object<EntrySpec>> = cluster
        .list(&[
            "workloadentries",
            "--all-namespaces",
            "--selector",
            GROUP_LABEL,
        ])
        .await?;
    if let Some(other) = machines
        .iter()
        .find(|other| other.spec.address.parse() == Ok(arguments.address))
    {
        let next = format!(
            "kubectl -n {} delete workloadentry {}",
            other.namespace(),
            other.name()
        );

        return Err(Failure::new(
            Kind::Refused,
            format!("the machine {} has this address", other.key()),
        )
        .hint(next));
    }

    let ca = get::<ConfigMap>(&system, "configmap", "isthmus-ca")
        .await?
        .file("ca.pem")
        .to_owned();
    let gateways = if arguments.gateways.is_empty() {
        gateways(connection, &ca).await?
    } else {
        arguments.gateways.clone()
    };

    let secret = Alphanumeric.sample_string(&mut rand::rng(), 32);
    register(&cluster, &group, arguments, hash(&secret)).await?;
    note(format!(
        "The token works once, within {}. On the machine, run: sudo ./isthmus-node join FILE",
        format_age(arguments.ttl.saturating_mul(1_000))
    ));
    let token = Token {
        machine: format!("{namespace}/{}", arguments.name),
        secret,
        gateways,
        ca,
        probe,
    };
    write(format!("{:#}\n", json!(token)).as_bytes())
}

/// Creates the WorkloadEntry, and the Secret that belongs to it.
async fn register(
    cluster: &Cluster,
    group: &WorkloadGroup,
    MachineTokenArgs {
        name, address, ttl, ..
    }: &MachineTokenArgs,
    token_hash: String,
) -> Result<(), Failure> {
    let template: EntrySpec = crate::json::decode(&group.spec.template).map_err(|error| {
        let cause = format!("WorkloadGroup {}: spec.template: {error}", group.key());
        Failure::new(Kind::Usage, cause)
    })?;
    let account = Some(template.service_account.as_str())
        .filter(|name| !name.is_empty())
        .unwrap_or("default");
    let labels = merged([
        &json!(group.spec.metadata.labels),
        &json!({GROUP_LABEL: group.name()}),
    ]);

    let entry = json!({
        "apiVersion": API_VERSION,
        "kind": "WorkloadEntry",
        "metadata": {"name": name, "labels": labels, "annotations": {TOKEN_HASH: token_hash}},
        "spec": merged([&group.spec.template, &json!({"address": address, "serviceAccount": account})]),
    });

    let entry = cluster.create(&[entry]).await?.pop().unwrap_or_default();
    let entry: Object = decode_object(&entry)?;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();

    let grant = Grant {
        token_hash,
        service_account: account.to_owned(),
        expires: now.saturating_add(*ttl),
    };

    let owner = json!({"apiVersion": API_VERSION, "kind": "WorkloadEntry", "name": name, "uid": entry.metadata.uid});
    let metadata = json!({"name": secret_name(name.as_str()), "ownerReferences": [owner]});
    cluster.apply(&[json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {GRANT_KEY: json!(grant).to_string()}})]).await
}

async fn get<T: DeserializeOwned>(cluster: &Cluster, kind: &str, name: &str) -> Result<T, Failure> {
    let missing = || {
        Failure::new(
            Kind::NotFound,
            format!("{kind} {}/{name} does not exist", cluster.namespace),
        )
        .hint(format!("{} get {kind}", cluster.kubectl_text()))
    };
    cluster.find(kind, name).await?.ok_or_else(missing)
}

/// The east-west gateways of the cluster with this CA, as `host:port`.
async fn gateways(connection: &ConnectionArgs, ca: &str) -> Result<Vec<String>, Failure> {
    let view = Client::connect(connection).await?.catalog(None).await?.view;
    let domain = domain_in_pem(ca).ok().flatten();
    let cluster = view.clusters.values().find(|cluster| {
        Some(&cluster.trust_domain) == domain.as_ref() && !cluster.gateways.is_empty()
    });

    let cluster = cluster.ok_or_else(|| {
        Failure::new(
            Kind::NotFound,
            "the cluster has no address of an east-west gateway",
        )
        .hint("use --gateways")
    })?;

    // A machine keeps this list, and the addresses behind a host name change.
    if cluster.named_gateways.is_empty() {
        Ok(cluster
            .gateways
            .iter()
            .map(|gateway| gateway.address.to_string())
            .collect())
    } else {
        Ok(cluster
            .named_gateways
            .iter()
            .map(ToString::to_string)
            .collect())
    }
}
