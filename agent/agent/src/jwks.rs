//! Fetches JSON Web Key Sets (JWKS) from the URLs in RequestAuthentications, for all sidecars and
//! Gateways.
//!
//! The last keys stay in use while a URL cannot be read, also after a restart. Without them, a URL
//! has no entry until the first attempt has ended.

mod fetch;
pub mod saved;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_objects::source_state::SourceState;
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_model::turns::take_turns;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

pub use self::fetch::{FetchError, Fetcher};

/// How often keys are fetched again. Issuers publish a new key before they use it.
const REFRESH: Duration = Duration::from_secs(300);
/// Maximum number of URLs. Each namespace has a fair share. Others have no keys, so that their
/// tokens are rejected.
const MAX_URLS: usize = 1_000;
/// A set without keys.
const NONE: &str = r#"{"keys":[]}"#;

/// The last JWK set of each URL. It is empty if there was none yet.
pub type JwksByUrl = Arc<BTreeMap<String, Arc<str>>>;

/// The URLs whose last fetch has failed, each with a message for operators.
pub type JwksFailures = watch::Sender<BTreeMap<String, String>>;

/// The URLs in the resources.
pub fn urls(source: &SourceState) -> BTreeSet<String> {
    let policies = source.objects.request_authentications.values();
    policies.flat_map(|policy| policy.urls()).collect()
}

/// The URLs in the resources, with their namespaces.
fn named_urls(source: &SourceState) -> BTreeSet<(&str, String)> {
    let policies = source.objects.request_authentications.iter();
    policies
        .flat_map(|(key, policy)| policy.urls().map(|url| (&*key.namespace, url)))
        .collect()
}

/// At most [`MAX_URLS`] of the URLs that namespaces name. The namespaces take turns.
fn select_urls(named: BTreeSet<(&str, String)>) -> BTreeSet<String> {
    let mut selected = BTreeSet::new();
    for url in take_turns(named) {
        if selected.len() < MAX_URLS {
            selected.insert(url);
        }
    }
    selected
}

/// The URLs that the first translation still waits for. Without their keys, running proxies would
/// reject valid tokens after a restart of the agent. Later URLs do not count, so that a namespace
/// cannot extend the wait.
#[derive(Debug, Default)]
pub struct FirstJwks(Option<BTreeSet<String>>);

impl FirstJwks {
    /// Whether the first attempt for one of these URLs has not ended. `urls` returns the current
    /// ones.
    pub fn is_missing(
        &mut self,
        urls: impl FnOnce() -> BTreeSet<String>,
        keys: &JwksByUrl,
    ) -> bool {
        if self.0.as_ref().is_some_and(BTreeSet::is_empty) {
            return false;
        }
        let current = urls();
        let awaited = self.0.get_or_insert_with(|| current.clone());
        awaited.retain(|url| current.contains(url) && !keys.contains_key(url));
        !awaited.is_empty()
    }
}

/// Keeps `keys` up to date until the agent stops.
pub async fn follow(
    fetcher: Fetcher,
    mut source: watch::Receiver<Arc<SourceState>>,
    keys: watch::Sender<JwksByUrl>,
    failures: JwksFailures,
    drain: DrainWatcher,
) {
    // Each URL has its own task, so that none waits for a slow server of another one.
    let mut tasks: BTreeMap<String, AbortOnDropHandle<()>> = BTreeMap::new();

    // Before that, no keys seem to be in use.
    tokio::select! {
        _ = source.wait_for(|source| source.loaded) => {}
        () = drain.wait() => return,
    }

    loop {
        let state = Arc::clone(&source.borrow_and_update());
        let wanted = urls(&state);
        let fetched = select_urls(named_urls(&state));
        drop(state);
        tasks.retain(|url, _| fetched.contains(url));
        failures.send_modify(|failures| failures.retain(|url, _| fetched.contains(url)));

        keys.send_if_modified(|keys| {
            let is_unused = keys.keys().any(|url| !wanted.contains(url));
            if is_unused {
                Arc::make_mut(keys).retain(|url, _| wanted.contains(url));
            }
            is_unused
        });

        for url in wanted {
            if tasks.contains_key(&url) {
                continue;
            }

            if fetched.contains(&url) {
                let task = follow_url(fetcher.clone(), url.clone(), keys.clone(), failures.clone());
                tasks.insert(url, AbortOnDropHandle::new(tokio::spawn(task)));
            } else {
                publish(&keys, &url, None);
            }
        }

        tokio::select! {
            Ok(()) = source.changed() => {}
            () = drain.wait() => return,
        }
    }
}

async fn follow_url(
    fetcher: Fetcher,
    url: String,
    keys: watch::Sender<JwksByUrl>,
    failures: JwksFailures,
) {
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

    loop {
        let fetched = fetcher.fetch(&url).await;

        let was_failing = failures.borrow().contains_key(&url);
        failures.send_modify(|failures| match &fetched {
            Ok(_) => drop(failures.remove(&url)),
            Err(error) => {
                drop(failures.insert(url.clone(), format!("cannot fetch {url}: {}", chain(error))))
            }
        });

        let delay = match &fetched {
            Ok(_) => {
                backoff.reset();
                if was_failing {
                    tracing::info!(url, "fetched the JWKS again");
                }
                REFRESH
            }
            Err(error) => {
                if !was_failing {
                    tracing::warn!(url, error = %chain(error), "cannot fetch the JWKS; the cached keys stay in use");
                }
                backoff.next_delay()
            }
        };

        publish(&keys, &url, fetched.ok());
        sleep(delay).await;
    }
}

/// Replaces the JWKS of a URL. `None`: it could not be read.
fn publish(keys: &watch::Sender<JwksByUrl>, url: &str, fetched: Option<Arc<str>>) {
    keys.send_if_modified(|keys| {
        let last = keys.get(url);
        let new = fetched
            .or_else(|| last.cloned())
            .unwrap_or_else(|| NONE.into());

        let is_new = last != Some(&new);
        if is_new {
            Arc::make_mut(keys).insert(url.to_owned(), new);
        }

        is_new
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_url_does_not_delay_the_first_translation() {
        let urls = |urls: [&str; 2]| urls.map(str::to_owned).into();
        let keys: JwksByUrl = Arc::new([("shop".to_owned(), NONE.into())].into());
        let mut first = FirstJwks::default();
        assert!(first.is_missing(|| urls(["shop", "silent/1"]), &JwksByUrl::default()));
        assert!(first.is_missing(|| urls(["shop", "silent/1"]), &keys));
        assert!(!first.is_missing(|| urls(["shop", "silent/2"]), &keys));
    }

    #[test]
    fn urls_of_one_namespace_do_not_displace_those_of_another() {
        let many = (0..2 * MAX_URLS).map(|number| ("a", format!("https://a.example/{number}")));
        let selected = select_urls(
            many.chain([("shop", "https://shop.example".to_owned())])
                .collect(),
        );
        assert_eq!(selected.len(), MAX_URLS);
        assert!(selected.contains("https://shop.example"));
    }
}
