//! Detects the cluster's DNS by the objects that exist, and changes the stub zone there.

use std::net::IpAddr;

use federation_model::ServiceId;
use kube::Client;
use serde_json::{Value, json};

use super::block::stub_zone;
use super::corefile::{has_reload, imports_custom_servers, listen};
use super::edit::{insert_block, remaining_block, remove_block};
use super::object::{Edit, Object, text};
use super::outcome::{CoreDnsError, EditResult, ZoneChange};
use super::restart::{Configuration, RestartPolicy};
use super::{custom, kube_dns, openshift};

const COREDNS: Object<'_> = Object {
    path: "/api/v1/namespaces/kube-system/configmaps/coredns",
    what: "ConfigMap kube-system/coredns",
};
/// The DNS cache on each node, an add-on of Kubernetes. Pods ask it instead of CoreDNS. It always
/// reloads its Corefile.
const NODE_LOCAL_DNS: Object<'_> = Object {
    path: "/api/v1/namespaces/kube-system/configmaps/node-local-dns",
    what: "ConfigMap kube-system/node-local-dns",
};
/// Identifies RKE2. The agent does not write its HelmChartConfig: RKE2 installs charts as cluster
/// administrator.
const RKE2_DNS: Object<'_> = Object {
    path: "/api/v1/namespaces/kube-system/services/rke2-coredns-rke2-coredns",
    what: "Service kube-system/rke2-coredns-rke2-coredns",
};
const COREFILE: &str = "/data/Corefile";

/// Adds or updates the stub zone. `dns` is the address of the Service for the agent's DNS.
///
/// # Errors
/// [`CoreDnsError`]. If the restart fails, the Corefile is already changed; another run repeats the
/// restart.
pub async fn apply(
    client: &Client,
    dns: IpAddr,
    restart: RestartPolicy,
) -> Result<EditResult, CoreDnsError> {
    match set(client, Some(dns), restart).await? {
        Some(result) => Ok(result),
        None if RKE2_DNS.read(client).await?.is_some() => Err(CoreDnsError::Rke2),
        None => Err(CoreDnsError::NoBackend),
    }
}

/// Removes the stub zone.
///
/// # Errors
/// As [`apply`], and if a Corefile keeps a server block for the zone, which may be an edited stub
/// zone.
pub async fn remove(client: &Client, restart: RestartPolicy) -> Result<EditResult, CoreDnsError> {
    let result = set(client, None, restart).await?;

    for config_map in [COREDNS, NODE_LOCAL_DNS] {
        if let Some(line) = read_corefile(client, config_map)
            .await?
            .as_deref()
            .and_then(remaining_block)
        {
            return Err(CoreDnsError::Remains {
                what: config_map.what,
                line,
            });
        }
    }

    Ok(result.unwrap_or_else(|| EditResult::reloaded(ZoneChange::None)))
}

/// The ClusterIP of the Service for the agent's DNS.
///
/// # Errors
/// If the Service does not exist, or is headless.
pub async fn service_address(client: &Client, service: &ServiceId) -> Result<IpAddr, CoreDnsError> {
    let path = format!(
        "/api/v1/namespaces/{}/services/{}",
        service.namespace, service.name
    );

    let found = Object {
        path: &path,
        what: "the Service of the agent's DNS",
    }
    .require(client)
    .await?;

    let address = text(&found, "/spec/clusterIP").unwrap_or_default();
    address
        .parse()
        .map_err(|_| CoreDnsError::Headless(service.clone()))
}

/// Forwards the zone to `dns`, or removes the zone. Returns `None` if the cluster has no backend.
async fn set(
    client: &Client,
    dns: Option<IpAddr>,
    restart: RestartPolicy,
) -> Result<Option<EditResult>, CoreDnsError> {
    // CoreDNS comes first, because a cluster keeps the ConfigMap of kube-dns after a migration.
    let result = if let Some(corefile) = read_corefile(client, COREDNS).await? {
        Some(set_in_coredns(client, &corefile, dns, restart).await?)
    } else if openshift::DNS.read(client).await?.is_some() {
        let change = openshift::DNS
            .update(client, |operator| openshift::edit(operator, dns))
            .await?;
        Some(EditResult::reloaded(change))
    } else if kube_dns::CONFIG_MAP.read(client).await?.is_some() {
        // The cache appends the stub domains of kube-dns to its Corefile, and does not load a zone
        // that is there twice.
        set_in_corefile(client, NODE_LOCAL_DNS, None).await?;
        let change = kube_dns::CONFIG_MAP
            .update(client, |config_map| kube_dns::edit(config_map, dns))
            .await?;
        return Ok(Some(EditResult::reloaded(change)));
    } else {
        None
    };

    set_in_corefile(client, NODE_LOCAL_DNS, dns).await?;
    Ok(result)
}

async fn set_in_coredns(
    client: &Client,
    corefile: &str,
    dns: Option<IpAddr>,
    policy: RestartPolicy,
) -> Result<EditResult, CoreDnsError> {
    // CoreDNS does not load a configuration that has the zone twice.
    let (inline, imported) = if imports_custom_servers(corefile) {
        (None, dns)
    } else {
        (dns, None)
    };

    let mut change = set_in_corefile(client, COREDNS, inline).await?;
    let mut loaded = read_corefile(client, COREDNS).await?.unwrap_or_default();

    if inline.is_none() {
        let block = imported.map(|dns| stub_zone(dns, &listen(&loaded)));
        if let Some(block) = &block {
            // Only checks that the Corefile does not serve the zone.
            insert_block(&loaded, block)
                .map_err(|error| CoreDnsError::Corefile(COREDNS.what, error))?;
        }

        match custom::set(client, block.as_deref()).await? {
            ZoneChange::None => {}
            custom => change = custom,
        }

        loaded.extend(block);
    }

    let loaded = Configuration {
        text: &loaded,
        has_stub_zone: dns.is_some(),
        has_reload: has_reload(corefile),
    };
    loaded.load(client, policy, change).await
}

async fn set_in_corefile(
    client: &Client,
    config_map: Object<'_>,
    dns: Option<IpAddr>,
) -> Result<ZoneChange, CoreDnsError> {
    let edit = |object: &Value| -> Result<Edit, CoreDnsError> {
        let Some(before) = text(object, COREFILE) else {
            return Ok((ZoneChange::None, Value::Null));
        };

        let failed = |error| CoreDnsError::Corefile(config_map.what, error);
        let without = remove_block(before).map_err(failed)?;
        let with = dns.map(|dns| insert_block(before, &stub_zone(dns, &listen(before))));
        let with = with.transpose().map_err(failed)?;
        let change = ZoneChange::between((without != before).then_some(before), with.as_deref());
        Ok((
            change,
            json!({"data": {"Corefile": with.unwrap_or(without)}}),
        ))
    };

    config_map.update(client, edit).await
}

async fn read_corefile(
    client: &Client,
    config_map: Object<'_>,
) -> Result<Option<String>, CoreDnsError> {
    let found = config_map.read(client).await?;
    Ok(found.and_then(|object| text(&object, COREFILE).map(str::to_owned)))
}
