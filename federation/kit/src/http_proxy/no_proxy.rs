//! The hosts that bypass a proxy, in the syntax of `NO_PROXY`.

use std::net::IpAddr;

use ipnet::IpNet;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NoProxy {
    all: bool,
    networks: Vec<IpNet>,
    /// Each domain includes its subdomains.
    domains: Vec<String>,
}

impl NoProxy {
    pub(super) fn parse(list: &str) -> Self {
        let mut parsed = Self::default();
        for entry in list.split(',').flat_map(str::split_whitespace) {
            if entry == "*" {
                parsed.all = true;
            } else if let Ok(network) = entry.parse() {
                parsed.networks.push(network);
            } else if let Ok(ip) = entry.trim_matches(['[', ']']).parse::<IpAddr>() {
                parsed.networks.push(ip.into());
            } else {
                parsed
                    .domains
                    .push(normalize(entry.trim_start_matches('*')));
            }
        }
        parsed
    }

    pub(super) fn contains(&self, host: &str) -> bool {
        if self.all {
            return true;
        }
        if let Ok(ip) = host.parse::<IpAddr>() {
            return self
                .networks
                .iter()
                .any(|network| network.contains(&ip.to_canonical()));
        }
        let host = normalize(host);
        self.domains.iter().any(|domain| host.ends_with(domain))
    }
}

/// The leading dot makes a suffix match whole labels only.
fn normalize(name: &str) -> String {
    format!(".{}", name.trim_matches('.').to_ascii_lowercase())
}
