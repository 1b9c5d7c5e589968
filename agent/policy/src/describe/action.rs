//! Destinations, and what else happens to requests.

use std::fmt;

use super::quoted;
use crate::{
    Action, ClusterDomain, Destination, Fault, Forward, HeaderChanges, PathRewrite, Redirect,
    RedirectPort, Share, WeightedDestination,
};

impl Destination {
    /// The text for diagnostics, such as `reviews.shop:80 subset v1`.
    pub fn describe(&self, cluster_domain: &ClusterDomain) -> String {
        let mut text = self.service.name(cluster_domain);
        if let Some(port) = self.port {
            text = format!("{text}:{port}");
        }
        if let Some(subset) = &self.subset {
            text = format!("{text} subset {subset}");
        }
        text
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", f64::from(self.millionths) / 10_000.0)
    }
}

impl Action {
    /// The text for diagnostics.
    pub fn describe(&self, cluster_domain: &ClusterDomain) -> String {
        match self {
            Self::Forward(forward) => forward.describe(cluster_domain),
            Self::Redirect(redirect) => redirect.to_string(),
            Self::Respond { status, .. } => format!("respond with status {status}"),
        }
    }
}

impl Forward {
    /// What the client gets for a destination that does not exist.
    pub fn missing_status(&self) -> u16 {
        self.missing_status.unwrap_or(503)
    }

    /// The text for diagnostics: the destinations, and then each change of a request.
    pub fn describe(&self, cluster_domain: &ClusterDomain) -> String {
        let Self {
            to,
            request,
            response,
            path,
            host,
            timeout,
            retries,
            fault,
            mirrors,
            cors,
            ..
        } = self;

        if !to.is_empty() && to.iter().all(|to| to.weight == 0) {
            let status = self.missing_status();
            return format!("respond with status {status}, because no destination has a weight");
        }

        let mut parts = vec![destinations(to, cluster_domain)];
        parts.extend(path.as_ref().map(rewrite));

        let hosts = host
            .iter()
            .chain(to.iter().filter_map(|to| to.host.as_ref()));
        parts.extend(hosts.map(|host| format!("host becomes {}", quoted(host))));
        parts.extend(headers(
            "request",
            std::iter::once(request).chain(to.iter().map(|to| &to.request)),
        ));

        parts.extend(headers(
            "response",
            std::iter::once(response).chain(to.iter().map(|to| &to.response)),
        ));
        parts.extend(timeout.map(|timeout| format!("timeout {timeout:?}")));

        parts.extend(
            retries
                .as_ref()
                .map(|retries| format!("up to {} retries", retries.attempts)),
        );

        parts.extend(faults(fault));
        parts.extend(mirrors.iter().map(|mirror| {
            format!(
                "mirror {} to {}",
                mirror.share,
                mirror.to.describe(cluster_domain)
            )
        }));

        if cors.is_some() {
            parts.push("CORS".to_owned());
        }
        parts.join("; ")
    }
}

/// For example `75 % reviews.shop subset v1, 25 % subset v2`.
fn destinations<'a>(to: &'a [WeightedDestination], cluster_domain: &ClusterDomain) -> String {
    let name = |to: Option<&Destination>| {
        to.map_or_else(
            || "a destination that is not allowed".to_owned(),
            |to| to.describe(cluster_domain),
        )
    };

    let used: Vec<_> = to.iter().filter(|to| to.weight > 0).collect();
    match used.as_slice() {
        [] => return "the requested service".to_owned(),
        [single] => return name(single.to.as_ref()),
        _ => {}
    }

    let total: u64 = used.iter().map(|to| u64::from(to.weight)).sum();
    let describe =
        |(number, WeightedDestination { to, weight, .. }): (usize, &&'a WeightedDestination)| {
            let previous = number
                .checked_sub(1)
                .and_then(|previous| used.get(previous));
            let port = |to: &'a Option<Destination>| to.as_ref().map(|to| (&to.service, to.port));
            let same_service = previous.is_some_and(|previous| port(&previous.to) == port(to));
            let name = match to.as_ref().and_then(|to| to.subset.as_ref()) {
                Some(subset) if same_service => format!("subset {subset}"),
                _ => name(to.as_ref()),
            };

            // One decimal place.
            let thousandths = (u64::from(*weight) * 1_000 + total / 2) / total;
            match (thousandths / 10, thousandths % 10) {
                (whole, 0) => format!("{whole} % {name}"),
                (whole, tenths) => format!("{whole}.{tenths} % {name}"),
            }
        };

    used.iter()
        .enumerate()
        .map(describe)
        .collect::<Vec<_>>()
        .join(", ")
}

fn headers<'a>(of: &str, changes: impl Iterator<Item = &'a HeaderChanges>) -> Option<String> {
    let names = |changes: &'a HeaderChanges| {
        let changed = changes.set.iter().chain(&changes.add).map(|(name, _)| name);
        changed.chain(&changes.remove).map(String::as_str)
    };
    let mut names: Vec<&str> = changes.flat_map(names).collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() {
        return None;
    }

    Some(format!("changed {of} headers: {}", names.join(", ")))
}

fn faults(Fault { delay, abort }: &Fault) -> impl Iterator<Item = String> {
    let delay = delay
        .as_ref()
        .map(|delay| format!("delay {} by {:?}", delay.share, delay.time));

    let abort = abort.as_ref().map(|abort| {
        let of = if abort.is_grpc {
            "gRPC status"
        } else {
            "status"
        };
        format!("abort {} with {of} {}", abort.share, abort.status)
    });
    delay.into_iter().chain(abort)
}

fn rewrite(path: &PathRewrite) -> String {
    match path {
        PathRewrite::Full(new) => format!("path becomes {}", quoted(new)),
        PathRewrite::Prefix(new) | PathRewrite::LiteralPrefix(new) => {
            format!("matched path prefix becomes {}", quoted(new))
        }
        PathRewrite::Regex {
            pattern,
            replacement,
        } => {
            format!(
                "{} in the path becomes {}",
                quoted(pattern.as_str()),
                quoted(replacement)
            )
        }
    }
}

impl fmt::Display for Redirect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            scheme,
            host,
            port,
            path,
            status,
            ..
        } = self;

        write!(f, "redirect with status {status}")?;
        let port = match port {
            RedirectPort::Number(port) => Some(format!("port becomes {port}")),
            RedirectPort::Keep | RedirectPort::OfScheme | RedirectPort::OfListener => None,
        };
        let scheme = scheme
            .as_ref()
            .map(|scheme| format!("scheme becomes {}", quoted(scheme)));

        let host = host
            .as_ref()
            .map(|host| format!("host becomes {}", quoted(host)));
        let changes = [scheme, host, port, path.as_ref().map(rewrite)];
        changes
            .iter()
            .flatten()
            .try_for_each(|change| write!(f, "; {change}"))
    }
}
