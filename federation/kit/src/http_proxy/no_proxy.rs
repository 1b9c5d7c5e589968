//! The hosts that bypass a proxy, in the syntax of `NO_PROXY`.

use std::net::IpAddr;

use ipnet::IpNet;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct NoProxy(Vec<Entry>);

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    hosts: Hosts,
    /// `None` matches all ports.
    port: Option<u16>,
}

#[derive(Debug, PartialEq, Eq)]
enum Hosts {
    All,
    Network(IpNet),
    /// Includes its subdomains.
    Domain(String),
}

impl NoProxy {
    pub(super) fn parse(list: &str) -> Self {
        Self(
            list.split(',')
                .flat_map(str::split_whitespace)
                .map(Entry::parse)
                .collect(),
        )
    }

    pub(super) fn contains(&self, host: &str, port: u16) -> bool {
        self.0
            .iter()
            .any(|entry| entry.port.is_none_or(|only| only == port) && entry.hosts.contains(host))
    }
}

impl Entry {
    fn parse(text: &str) -> Self {
        // Without brackets, the last group of an IPv6 address is not a port.
        if let Some((hosts, port)) = text.rsplit_once(':')
            && (hosts.ends_with(']') || !hosts.contains(':'))
            && let Ok(port) = port.parse()
        {
            return Self {
                hosts: Hosts::parse(hosts),
                port: Some(port),
            };
        }

        Self {
            hosts: Hosts::parse(text),
            port: None,
        }
    }
}

impl Hosts {
    fn parse(text: &str) -> Self {
        if text == "*" {
            Self::All
        } else if let Ok(network) = text.parse() {
            Self::Network(network)
        } else if let Ok(ip) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            Self::Network(ip.into())
        } else {
            Self::Domain(normalize(text.trim_start_matches('*')))
        }
    }

    fn contains(&self, host: &str) -> bool {
        match (self, host.parse::<IpAddr>()) {
            (Self::All, _) => true,
            (Self::Network(network), Ok(ip)) => network.contains(&ip.to_canonical()),
            (Self::Domain(domain), Err(_)) => normalize(host).ends_with(domain),
            _ => false,
        }
    }
}

/// The leading dot makes a suffix match whole labels only.
fn normalize(name: &str) -> String {
    format!(".{}", name.trim_matches('.').to_ascii_lowercase())
}
