//! Points the Prometheus annotations of a pod at its proxy, which adds the metrics of the
//! application to its own. Prometheus has no certificate, so it could not reach the application
//! where mTLS is required. AuthorizationPolicies still decide who gets these metrics.

use crate::bootstrap::{METRICS_PORT, READY_PORT};
use crate::options::{Annotations, MERGE_METRICS};

/// The path of the merged metrics.
pub const PATH: &str = "/metrics";
/// The key of the node metadata that tells the agent the targets.
pub const NODE_KEY: &str = "isthmus_scrape_targets";
/// The filter that decides whether a client gets the metrics of the application. The agent sends
/// its rules.
pub const ACCESS_FILTER: &str = "metrics_access";
/// Maximum number of targets in a pod.
const MAX_TARGETS: usize = 8;

const SCRAPE_KEY: &str = "prometheus.io/scrape";
const PORT_KEY: &str = "prometheus.io/port";
const PATH_KEY: &str = "prometheus.io/path";
/// Several targets, as `8080:/metrics,9100:/metrics`.
const TARGETS_KEY: &str = "prometheus.istio.io/scrape-targets";

/// Where the application serves metrics.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScrapeTarget {
    /// A port of the pod.
    pub port: u16,
    /// The path, with its query.
    pub path: String,
}

/// The value of [`NODE_KEY`], such as `8080:/metrics 9100:/metrics`. Kubernetes would expand a
/// `$(NAME)` in it, so a dollar sign is doubled.
pub(crate) fn to_text(targets: &[ScrapeTarget]) -> String {
    let entries = targets.iter().map(|it| format!("{}:{}", it.port, it.path));
    entries.collect::<Vec<_>>().join(" ").replace('$', "$$")
}

/// Reads the value of [`NODE_KEY`]. `None` if it is invalid.
pub fn from_text(text: &str) -> Option<Vec<ScrapeTarget>> {
    let entries = text.split(' ').take(MAX_TARGETS);
    entries
        .map(|entry| {
            entry
                .split_once(':')
                .and_then(|(port, path)| target(port, path))
        })
        .collect()
}

/// The annotations that make Prometheus scrape the proxy.
pub(crate) fn annotations() -> Annotations {
    let values = [
        (SCRAPE_KEY, "true".to_owned()),
        (PORT_KEY, METRICS_PORT.to_string()),
        (PATH_KEY, PATH.to_owned()),
    ];
    values.map(|(key, value)| (key.to_owned(), value)).into()
}

/// The targets to merge. `None` if the annotations must stay: the pod says so, or the proxy could
/// not replace its targets.
pub(crate) fn targets(annotations: &Annotations) -> Option<Vec<ScrapeTarget>> {
    let get = |key: &str| annotations.get(key).map(|value| value.trim());
    let is_off = |key| get(key).is_some_and(|value| value.eq_ignore_ascii_case("false"));

    let has_tls = get("prometheus.io/scheme").is_some_and(|scheme| scheme != "http");
    if has_tls
        || [MERGE_METRICS, "prometheus.istio.io/merge-metrics"]
            .into_iter()
            .any(is_off)
    {
        return None;
    }

    let targets = match (get(SCRAPE_KEY), get(TARGETS_KEY)) {
        (None | Some("true"), Some(list)) => {
            let entries = list
                .split(',')
                .map(|entry| entry.split_once(':').unwrap_or((entry, "")));
            entries
                .map(|(port, path)| target(port, path))
                .collect::<Option<_>>()?
        }
        // Without a port, Prometheus scrapes all ports of the pod.
        (Some("true"), None) => vec![target(get(PORT_KEY)?, get(PATH_KEY).unwrap_or_default())?],
        (None, None) if get(PORT_KEY).is_none() && get(PATH_KEY).is_none() => Vec::new(),
        _ => return None,
    };

    if targets.len() <= MAX_TARGETS {
        Some(targets)
    } else {
        None
    }
}

fn target(port: &str, path: &str) -> Option<ScrapeTarget> {
    // The copy of a pod with a sidecar has the port of the proxy.
    let port = port
        .trim()
        .parse()
        .ok()
        .filter(|port| ![0, READY_PORT, METRICS_PORT].contains(port))?;

    let path = match path.trim() {
        "" => PATH.to_owned(),
        path => format!("/{}", path.strip_prefix('/').unwrap_or(path)),
    };

    if path.bytes().all(|byte| byte.is_ascii_graphic()) {
        Some(ScrapeTarget { port, path })
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_are_replaced_only_if_the_proxy_can_scrape_their_targets() {
        let scraped = |more: &[(&'static str, &'static str)]| {
            [&[(SCRAPE_KEY, "true"), (PORT_KEY, "80")], more].concat()
        };

        for (annotations, expected) in [
            (vec![], Some("")),
            (scraped(&[]), Some("80/metrics")),
            (
                scraped(&[(PATH_KEY, "actuator/prometheus ")]),
                Some("80/actuator/prometheus"),
            ),
            (
                scraped(&[(TARGETS_KEY, "81:/a, 82")]),
                Some("81/a 82/metrics"),
            ),
            (scraped(&[(TARGETS_KEY, "81,x")]), None),
            (scraped(&[(MERGE_METRICS, "False")]), None),
            (
                scraped(&[("prometheus.istio.io/merge-metrics", "false")]),
                None,
            ),
            (scraped(&[("prometheus.io/scheme", "https")]), None),
            (scraped(&[(PATH_KEY, "/a\nb")]), None),
            (scraped(&[(PORT_KEY, "15090")]), None),
            (scraped(&[(SCRAPE_KEY, "false")]), None),
            (vec![(SCRAPE_KEY, "true")], None),
            (vec![(PORT_KEY, "80")], None),
        ] {
            let map = annotations
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect();

            let text = |all: Vec<ScrapeTarget>| {
                all.iter()
                    .map(|ScrapeTarget { port, path }| format!("{port}{path}"))
                    .collect::<Vec<_>>()
                    .join(" ")
            };

            assert_eq!(
                targets(&map).map(text).as_deref(),
                expected,
                "{annotations:?}"
            );
        }
    }
}
