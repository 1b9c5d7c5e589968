//! Saves the keys, so that tokens are still accepted if the agent restarts while their issuer cannot be reached.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{JwksByUrl, NONE};
use crate::storage::DataDir;
use crate::storage::data_dir::{MAX_FILE_BYTES, read_json, save_json};

const FILE: &str = "token-keys.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    /// By URL.
    keys: BTreeMap<String, Arc<str>>,
}

/// The JWKS of the last run. A file that cannot be read is ignored. Blocking.
pub fn load(data: &DataDir) -> JwksByUrl {
    match read_json::<Saved>(&data.file(FILE)) {
        Ok(Some(saved)) if saved.version == VERSION => Arc::new(saved.keys),
        Ok(_) => JwksByUrl::default(),
        Err(error) => {
            tracing::warn!(error = %chain(&error), "cannot load the saved JWKS; fetching it again");
            JwksByUrl::default()
        }
    }
}

/// Saves each change until the agent stops.
pub async fn save_changes(data: Arc<DataDir>, mut keys: watch::Receiver<JwksByUrl>, drain: DrainWatcher) {
    loop {
        tokio::select! {
            Ok(()) = keys.changed() => {}
            () = drain.wait() => return,
        }
        let mut keys = keys.borrow_and_update().as_ref().clone();
        let mut size = 0;
        // A larger file could not be read.
        keys.retain(|url, keys| {
            size += 2 * (url.len() + keys.len()) as u64;
            **keys != *NONE && size < MAX_FILE_BYTES
        });
        save_json(data.file(FILE), Saved { version: VERSION, keys }, "JWKS").await;
    }
}

#[cfg(test)]
mod tests {
    use federation_kit::drain::channel;
    use federation_kit::testing::eventually;

    use super::*;

    const LONG: std::time::Duration = std::time::Duration::from_secs(30);

    #[tokio::test]
    async fn keys_survive_a_restart() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open(root.path(), &"lab".parse().unwrap(), &"east".parse().unwrap()).unwrap();
        let data = Arc::new(data);
        assert!(load(&data).is_empty());
        let (keys, changes) = watch::channel(JwksByUrl::default());
        let (trigger, drain) = channel();
        let task = tokio::spawn(save_changes(Arc::clone(&data), changes, drain));
        let key = |text: &str| Arc::<str>::from(text);
        let known = [
            ("a", key(r#"{"keys":[{}]}"#)),
            ("unreachable", key(NONE)),
            ("large", key(&" ".repeat(1 << 20))),
        ];
        keys.send_replace(Arc::new(known.map(|(url, keys)| (url.to_owned(), keys)).into()));
        let loaded = eventually(LONG, async || Some(load(&data)).filter(|keys| !keys.is_empty())).await;
        assert_eq!(loaded.unwrap().keys().collect::<Vec<_>>(), ["a"]);
        trigger.drain(LONG).await;
        task.await.unwrap();
        std::fs::write(data.file(FILE), "{").unwrap();
        assert!(load(&data).is_empty());
    }
}
