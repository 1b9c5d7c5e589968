//! `machine token`: registers a virtual machine. The cluster stores only the hash of the token.

use std::time::{SystemTime, UNIX_EPOCH};

use agent_data_plane::machine::{
    GRANT_KEY, GROUP_LABEL, Grant, TOKEN_HASH, Token, hash, secret_name,
};
use federation_trust::bundle_set::domain_in_pem;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::{Value, json};

use crate::arguments::{ConnectionArgs, MachineTokenArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::json::{Fields, merged};
use crate::kubectl::Cluster;
use crate::output::{format_age, note, write};

const API_VERSION: &str = "networking.istio.io/v1beta1";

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
    if !get(&system, "service", "isthmus-agent")
        .await?
        .list("/spec/ports")
        .iter()
        .any(|port| port.text("/name") == "machines")
    {
        let next = "isthmus upgrade --set ambient.machines=true";
        return Err(Failure::new(
            Kind::Refused,
            format!("{} accepts no machines", system.context),
        )
        .hint(next));
    }
    let group = get(&cluster, "workloadgroup", group).await?;
    let probe = serde_json::from_value(group.at("/spec/probe").clone()).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("WorkloadGroup {}: spec.probe: {error}", group.key()),
        )
    })?;
    let machines = cluster
        .get(&[
            "workloadentries",
            "--all-namespaces",
            "--selector",
            GROUP_LABEL,
        ])
        .await?;
    if let Some(other) = machines
        .iter()
        .find(|other| other.text("/spec/address").parse() == Ok(arguments.address))
    {
        let next = format!(
            "kubectl -n {} delete workloadentry {}",
            other.text("/metadata/namespace"),
            other.name()
        );

        return Err(Failure::new(
            Kind::Refused,
            format!("the machine {} has this address", other.key()),
        )
        .hint(next));
    }
    let ca = get(&system, "configmap", "isthmus-ca")
        .await?
        .text("/data/ca.pem")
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
    group: &Value,
    MachineTokenArgs {
        name, address, ttl, ..
    }: &MachineTokenArgs,
    token_hash: String,
) -> Result<(), Failure> {
    let account = Some(group.text("/spec/template/serviceAccount"))
        .filter(|name| !name.is_empty())
        .unwrap_or("default");
    let labels = merged([
        group.at("/spec/metadata/labels"),
        &json!({GROUP_LABEL: group.name()}),
    ]);

    let entry = json!({
        "apiVersion": API_VERSION,
        "kind": "WorkloadEntry",
        "metadata": {"name": name, "labels": labels, "annotations": {TOKEN_HASH: token_hash}},
        "spec": merged([group.at("/spec/template"), &json!({"address": address, "serviceAccount": account})]),
    });

    let entry = cluster.create(&[entry]).await?.pop().unwrap_or_default();
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();

    let grant = Grant {
        token_hash,
        service_account: account.to_owned(),
        expires: now.saturating_add(*ttl),
    };

    let owner = json!({"apiVersion": API_VERSION, "kind": "WorkloadEntry", "name": name, "uid": entry.at("/metadata/uid")});
    let metadata = json!({"name": secret_name(name.as_str()), "ownerReferences": [owner]});
    cluster.apply(&[json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {GRANT_KEY: json!(grant).to_string()}})]).await
}

async fn get(cluster: &Cluster, kind: &str, name: &str) -> Result<Value, Failure> {
    let missing = || {
        Failure::new(
            Kind::NotFound,
            format!("{kind} {}/{name} does not exist", cluster.namespace),
        )
        .hint(format!("{} get {kind}", cluster.kubectl_text()))
    };
    cluster.get(&[kind, name]).await?.pop().ok_or_else(missing)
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
