//! The stub zone in the ConfigMap `kube-system/coredns-custom`, for clusters whose provider manages
//! the Corefile (AKS, k3s). A change of the Corefile itself would be reverted.

use kube::Client;
use serde_json::{Value, json};

use super::corefile::{find_zone, tokenize};
use super::object::{Edit, Object};
use super::outcome::{CoreDnsError, ZoneChange};

const CONFIG_MAP: Object<'_> = Object {
    path: "/api/v1/namespaces/kube-system/configmaps/coredns-custom",
    what: "ConfigMap kube-system/coredns-custom",
};
/// Our file. Providers import all files with this ending as server blocks.
pub(super) const KEY: &str = "isthmus.server";

/// Sets our file to `block`, or removes it. Other files are kept.
pub(super) async fn set(client: &Client, block: Option<&str>) -> Result<ZoneChange, CoreDnsError> {
    if block.is_some() && CONFIG_MAP.read(client).await?.is_none() {
        let metadata = json!({"name": "coredns-custom", "namespace": "kube-system"});
        CONFIG_MAP
            .create(
                client,
                &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
            )
            .await?;
    }

    CONFIG_MAP
        .update(client, |config_map| edit(config_map, block))
        .await
}

fn edit(config_map: &Value, block: Option<&str>) -> Result<Edit, CoreDnsError> {
    let files = config_map.get("data").and_then(Value::as_object);
    let change = ZoneChange::between(files.and_then(|files| files.get(KEY)?.as_str()), block);

    if matches!(change, ZoneChange::Added | ZoneChange::Replaced) {
        // CoreDNS does not load a configuration with two server blocks for a zone.
        for (name, file) in files.into_iter().flatten().filter(|(name, _)| *name != KEY) {
            let tokens = tokenize(file.as_str().unwrap_or_default());
            if find_zone(&tokens.map_err(|error| CoreDnsError::Corefile(CONFIG_MAP.what, error))?)
                .is_some()
            {
                return Err(CoreDnsError::Taken {
                    what: CONFIG_MAP.what,
                    entry: name.clone(),
                });
            }
        }
    }

    Ok((change, json!({"data": {KEY: block}})))
}
