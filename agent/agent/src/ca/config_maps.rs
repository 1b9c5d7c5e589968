//! Publishes the CA certificates of the cluster in ConfigMaps. Gateways and proxies verify the
//! agent with them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_inject::{SETTINGS_FILE, Settings, bootstrap};
use agent_kubernetes::changes::Changes;
use agent_kubernetes::config_map::{self, ConfigMapError};
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::exit::chain;
use federation_model::Namespace;
use federation_model::bundle::CaCertificate;
use federation_trust::bundle_set::bundle_to_pem;
use futures::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::api_server::ApiServer;
use crate::ca::ClusterTrust;

/// Maximum number of concurrent requests.
const MAX_IN_FLIGHT: usize = 16;
/// How often the ConfigMaps are checked, in case one was removed.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The time within which a kubelet with default settings updates the files of its pods.
const KUBELET_SYNC: Duration = Duration::from_secs(100);

/// The task, not started yet.
#[derive(Debug, Clone)]
pub(crate) struct CaFiles {
    pub(crate) api: ApiServer,
    pub(crate) config_map: String,
    pub(crate) trust: watch::Receiver<Arc<ClusterTrust>>,
    /// The namespaces with proxies, and what `isthmus inject` needs.
    pub(crate) sidecars: Option<(watch::Receiver<BTreeSet<Namespace>>, Settings)>,
    /// Receives the CAs that the files of all pods contain.
    pub(crate) distributed: watch::Sender<Vec<CaCertificate>>,
}

impl CaFiles {
    /// Keeps the ConfigMaps up to date, forever.
    pub(crate) async fn run(mut self) {
        let (mut namespaces, settings) = self.sidecars.take().map_or_else(
            || (watch::channel(BTreeSet::new()).1, None),
            |(all, settings)| (all, Some(settings)),
        );

        // Without sidecars, the agent has no permission for other namespaces.
        let mut changes = if settings.is_some() {
            Some(Changes::of_name(
                self.api.client(),
                "/api/v1/configmaps",
                &self.config_map,
            ))
        } else {
            None
        };

        let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
        let errors = self
            .api
            .write_errors
            .reporter("ConfigMaps with the CA certificates");

        // The CAs in all ConfigMaps, and since when.
        let mut written: Option<(Vec<CaCertificate>, Instant)> = None;

        loop {
            let bundle = self.trust.borrow_and_update().bundle.clone();
            let of_proxies = namespaces.borrow_and_update().clone();
            let mut wake_at = Instant::now() + CHECK_INTERVAL;

            let result = self
                .publish(
                    &of_proxies,
                    &files(bundle_to_pem(&bundle), settings.as_ref()),
                )
                .await;

            errors.set(result.as_ref().err().map(|error| chain(error)));

            match result {
                Ok(()) => {
                    backoff.reset();
                    written.take_if(|(cas, _)| *cas != bundle.authorities);
                    let (cas, since) =
                        written.get_or_insert_with(|| (bundle.authorities, Instant::now()));

                    // Gateways also get the CAs with their configuration.
                    if of_proxies.is_empty() || since.elapsed() >= KUBELET_SYNC {
                        send_if_changed(&self.distributed, cas.clone());
                    } else {
                        wake_at = *since + KUBELET_SYNC;
                    }
                }
                Err(error) => {
                    tracing::error!(error = %chain(&error), config_map = self.config_map, "cannot publish the CA certificates, retrying");
                    wake_at = Instant::now() + backoff.next_delay();
                }
            }

            let edited = async {
                changes.as_mut()?.next().await;
                // Most changes are the writes above, or those of a controller that reverts them.
                sleep(Duration::from_secs(1)).await;
                Some(())
            };

            tokio::select! {
                () = sleep_until(wake_at) => {}
                Ok(()) = self.trust.changed() => {}
                Ok(()) = namespaces.changed() => {}
                Some(()) = edited => {}
            }
        }
    }

    /// An error in one namespace, which may be about to be deleted, does not affect the others.
    async fn publish(
        &self,
        of_proxies: &BTreeSet<Namespace>,
        files: &BTreeMap<&str, String>,
    ) -> Result<(), ConfigMapError> {
        let namespaces: BTreeSet<&str> = of_proxies
            .iter()
            .map(Namespace::as_str)
            .chain([self.api.namespace()])
            .collect();

        let client = self.api.client();
        let writes: Vec<_> = namespaces
            .iter()
            .map(|namespace| config_map::publish(&client, namespace, &self.config_map, files))
            .collect();

        let results: Vec<_> = stream::iter(writes)
            .buffer_unordered(MAX_IN_FLIGHT)
            .collect()
            .await;
        let written = results
            .iter()
            .filter(|result| matches!(result, Ok(true)))
            .count();

        if written > 0 {
            tracing::info!(
                config_map = self.config_map,
                namespaces = written,
                "published the CA certificates"
            );
        }

        results.into_iter().try_for_each(|result| result.map(drop))
    }
}

/// What gateways, proxies and `isthmus inject` need.
fn files(pem: String, settings: Option<&Settings>) -> BTreeMap<&'static str, String> {
    let settings =
        settings.and_then(|settings| Some((SETTINGS_FILE, serde_json::to_string(settings).ok()?)));
    std::iter::once(("ca.pem", pem))
        .chain(bootstrap::secret_files())
        .chain(settings)
        .collect()
}
