//! Saves the keys, so that tokens are still accepted if the agent restarts while their issuer
//! cannot be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_objects::source_state::SourceState;
use federation_kit::drain::DrainWatcher;
use federation_kit::state_file::{Format, StateFile};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{JwksByUrl, NONE, named_urls};
use crate::storage::DataDir;
use crate::storage::data_dir::MAX_FILE_BYTES;

const FILE: &str = "token-keys.json";

#[derive(Serialize, Deserialize)]
struct Saved {
    /// By URL.
    keys: BTreeMap<String, Arc<str>>,
}

fn file(data: &DataDir) -> StateFile<Saved> {
    StateFile::new(data.file(FILE), MAX_FILE_BYTES, Format::json_object())
}

/// The JWKS of the last run. A file that cannot be read is ignored. Blocking.
pub fn load(data: &DataDir) -> JwksByUrl {
    let saved = file(data).load_or_log();
    saved.map(|saved| Arc::new(saved.keys)).unwrap_or_default()
}

/// Saves each change until the agent stops.
pub async fn save_changes(
    data: Arc<DataDir>,
    source: watch::Receiver<Arc<SourceState>>,
    keys: watch::Receiver<JwksByUrl>,
    drain: DrainWatcher,
) {
    let content = move |keys: JwksByUrl| {
        let state = Arc::clone(&source.borrow());
        let keys = fitting(&keys, &named_urls(&state));
        Some(Saved { keys })
    };
    file(&data)
        .save_changes(keys, content, Duration::ZERO, drain)
        .await;
}

/// The keys that fit into a file that can be read again. The namespaces with the most bytes lose
/// theirs.
fn fitting(keys: &JwksByUrl, named: &BTreeSet<(&str, String)>) -> BTreeMap<String, Arc<str>> {
    // Escaping in JSON can double the text.
    let size = |url: &str, keys: &str| 2 * (url.len() + keys.len()) as u64;
    let mut totals: BTreeMap<&str, u64> = BTreeMap::new();
    let mut by_total = BTreeSet::new();

    for (namespace, url) in named {
        if let Some(keys) = keys.get(url).filter(|keys| ***keys != *NONE) {
            let total = totals.entry(namespace).or_default();
            *total += size(url, keys);
            by_total.insert((*total, url, keys));
        }
    }

    let mut fitting = BTreeMap::new();
    let mut used = 0;
    for (_, url, keys) in by_total {
        if !fitting.contains_key(url) && used + size(url, keys) < MAX_FILE_BYTES {
            used += size(url, keys);
            fitting.insert(url.clone(), Arc::clone(keys));
        }
    }

    fitting
}

#[cfg(test)]
mod tests {
    use agent_objects::{Document, Kind, LocalObjects};
    use agent_policy::RequestAuthentication;
    use federation_kit::drain::channel;
    use federation_testkit::eventually;
    use serde_json::json;

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// One RequestAuthentication with a URL for each host.
    fn source(hosts: &[&str]) -> Arc<SourceState> {
        let rules = Vec::from_iter(
            hosts
                .iter()
                .map(|host| json!({"issuer": host, "jwksUri": format!("http://{host}")})),
        );

        let policy = json!({
            "apiVersion": "security.istio.io/v1", "kind": "RequestAuthentication",
            "metadata": {"namespace": "shop", "name": "tokens"}, "spec": {"jwtRules": rules},
        });

        let document = Document::from_value(&policy).unwrap();
        let mut objects = LocalObjects::default();
        let policy = RequestAuthentication::decode(&document).unwrap();
        objects
            .request_authentications
            .insert(document.key().clone(), policy.into());

        SourceState {
            objects,
            ..SourceState::default()
        }
        .into()
    }

    #[test]
    fn keys_of_one_namespace_do_not_displace_those_of_another() {
        for (count, bytes) in [(2, 260_000), (1_000, 600)] {
            let of_team = (0..count).map(|number| ("a", format!("http://a/{number}"), bytes));
            let all: Vec<_> = of_team
                .chain([("shop", "https://shop".to_owned(), 5_000)])
                .collect();
            let keys = all
                .iter()
                .map(|(_, url, bytes)| (url.clone(), " ".repeat(*bytes).into()))
                .collect();

            let named = all
                .into_iter()
                .map(|(namespace, url, _)| (namespace, url))
                .collect();
            let saved = fitting(&Arc::new(keys), &named);
            assert!(saved.contains_key("https://shop") && saved.len() <= count);
        }
    }

    #[tokio::test]
    async fn keys_survive_a_restart() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open(
            root.path(),
            &"lab".parse().unwrap(),
            &"east".parse().unwrap(),
        )
        .unwrap();

        let data = Arc::new(data);
        assert!(load(&data).is_empty());

        let (keys, changes) = watch::channel(JwksByUrl::default());
        let (trigger, drain) = channel();
        let source = watch::channel(source(&["a", "unreachable", "large"])).1;
        let task = tokio::spawn(save_changes(Arc::clone(&data), source, changes, drain));
        let key = |text: &str| Arc::<str>::from(text);

        let known = [
            ("a", key(r#"{"keys":[{}]}"#)),
            ("unreachable", key(NONE)),
            ("large", key(&" ".repeat(1 << 20))),
        ];

        keys.send_replace(Arc::new(
            known
                .map(|(url, keys)| (format!("http://{url}"), keys))
                .into(),
        ));

        let loaded = eventually(LONG, async || {
            Some(load(&data)).filter(|keys| !keys.is_empty())
        })
        .await;
        assert_eq!(loaded.unwrap().keys().collect::<Vec<_>>(), ["http://a"]);

        trigger.drain(LONG).await;
        task.await.unwrap();
        std::fs::write(data.file(FILE), "{").unwrap();
        assert!(load(&data).is_empty());
    }
}
