//! Addresses of the federation servers.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use federation_kit::grpc::MAX_HOST_PORT;
pub use federation_kit::grpc::is_host_port;
use federation_kit::http_proxy::HttpProxy;

/// Maximum number of servers.
pub const MAX_SERVERS: usize = 64;

/// A non-empty list of `host:port` addresses. Clones share the list and see updates from the
/// servers.
#[derive(Debug, Clone)]
pub struct Servers {
    list: Arc<ArcSwap<Vec<String>>>,
    /// The configured addresses, and those of servers that replace the listed ones. They are dialed
    /// when no listed server answers.
    fallbacks: Arc<ArcSwap<Vec<String>>>,
    /// The address to dial instead of each of these advertised addresses.
    overrides: Arc<BTreeMap<String, String>>,
    proxy: Option<HttpProxy>,
}

/// Why a list of servers is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidServers {
    /// The list is empty.
    #[error("the list of servers is empty")]
    Empty,
    /// The list is too long.
    #[error("the list has {0} servers, more than {MAX_SERVERS}")]
    TooMany(usize),
    /// An address is not `host:port`.
    #[error("{0:?} is not host:port")]
    Address(String),
}

impl Servers {
    /// Validates a list. Spaces around addresses and empty entries are ignored.
    pub fn new(addresses: Vec<String>) -> Result<Self, InvalidServers> {
        let addresses = validate(&addresses)?;
        Ok(Self {
            list: Arc::new(ArcSwap::from_pointee(addresses.clone())),
            fallbacks: Arc::new(ArcSwap::from_pointee(addresses)),
            overrides: Arc::default(),
            proxy: None,
        })
    }

    /// Replaces each key of `overrides` with its value, in this list and in all later lists.
    pub fn with_overrides(
        mut self,
        overrides: BTreeMap<String, String>,
    ) -> Result<Self, InvalidServers> {
        if let Some(invalid) = overrides
            .keys()
            .chain(overrides.values())
            .find(|it| !is_host_port(it))
        {
            return Err(InvalidServers::Address(invalid.clone()));
        }

        self.overrides = Arc::new(overrides);
        self.set(self.get().to_vec())?;
        Ok(self)
    }

    /// Makes an agent connect through `proxy` to the servers that it applies to. The list remains
    /// shared.
    #[must_use]
    pub fn with_proxy(self, proxy: Option<HttpProxy>) -> Self {
        Self { proxy, ..self }
    }

    pub(crate) fn proxy(&self) -> Option<HttpProxy> {
        self.proxy.clone()
    }

    /// The addresses to dial for the `advertised` addresses.
    pub(crate) fn apply_overrides(&self, advertised: &[String]) -> Vec<String> {
        advertised
            .iter()
            .map(|address| self.overrides.get(address).unwrap_or(address).clone())
            .collect()
    }

    /// Replaces the list for all clones. An invalid list changes nothing.
    pub fn set(&self, addresses: Vec<String>) -> Result<(), InvalidServers> {
        self.list
            .store(Arc::new(self.apply_overrides(&validate(&addresses)?)));
        Ok(())
    }

    /// Adds addresses to dial when no listed server answers, before the earlier such addresses.
    pub(crate) fn add_fallbacks(&self, addresses: &[String]) -> Result<(), InvalidServers> {
        let mut fallbacks = validate(addresses)?;
        let earlier = self.fallbacks.load();
        fallbacks.extend(earlier.iter().filter(|it| !addresses.contains(it)).cloned());
        fallbacks.truncate(MAX_SERVERS);
        self.fallbacks.store(Arc::new(fallbacks));
        Ok(())
    }

    /// The current list, and then the fallbacks.
    pub(crate) fn with_fallbacks(&self) -> Vec<String> {
        let mut all = self.get().to_vec();
        for address in self.apply_overrides(&self.fallbacks.load()) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// The current list.
    pub fn get(&self) -> Arc<Vec<String>> {
        self.list.load_full()
    }
}

fn validate(addresses: &[String]) -> Result<Vec<String>, InvalidServers> {
    let addresses: Vec<&str> = addresses
        .iter()
        .map(|address| address.trim())
        .filter(|address| !address.is_empty())
        .collect();
    if addresses.is_empty() {
        return Err(InvalidServers::Empty);
    }

    if addresses.len() > MAX_SERVERS {
        return Err(InvalidServers::TooMany(addresses.len()));
    }

    match addresses.iter().find(|address| !is_host_port(address)) {
        Some(invalid) => Err(InvalidServers::Address(
            invalid.chars().take(MAX_HOST_PORT).collect(),
        )),
        None => Ok(addresses.into_iter().map(str::to_owned).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_list_needs_valid_addresses() {
        let list = |all: &[&str]| Servers::new(all.iter().map(|a| (*a).to_owned()).collect());
        assert!(
            list(&[
                "a:1",
                "127.0.0.1:7400",
                "[::1]:7400",
                "server-0.isthmus.svc:7400"
            ])
            .is_ok()
        );

        assert_eq!(*list(&["a:1", " b:2 ", ""]).unwrap().get(), ["a:1", "b:2"]);
        assert_eq!(list(&[""]).unwrap_err(), InvalidServers::Empty);
        assert_eq!(
            list(&["a:1"; MAX_SERVERS + 1]).unwrap_err(),
            InvalidServers::TooMany(MAX_SERVERS + 1)
        );

        for invalid in [
            "a",
            "a:",
            ":1",
            "a:0",
            "a:65536",
            "http://a:1",
            "a b:1",
            &format!("{}:1", "a".repeat(300)),
        ] {
            assert!(
                matches!(list(&["a:1", invalid]), Err(InvalidServers::Address(_))),
                "{invalid}"
            );
        }
    }

    #[test]
    fn overrides_apply_to_configured_and_reported_servers() {
        let with = |local: &str| {
            Servers::new(vec!["lb:1".to_owned()])?
                .with_overrides([("lb:1".to_owned(), local.to_owned())].into())
        };
        let servers = with("local:2").unwrap();
        assert_eq!(*servers.get(), ["local:2"]);

        servers
            .set(vec!["b:1".to_owned(), "lb:1".to_owned()])
            .unwrap();
        assert_eq!(*servers.get(), ["b:1", "local:2"]);

        with("local").unwrap_err();
    }

    #[test]
    fn invalid_update_keeps_the_server_list() {
        let servers = Servers::new(vec!["a:1".to_owned()]).unwrap();
        let clone = servers.clone();
        servers.set(vec![]).unwrap_err();
        assert_eq!(*clone.get(), ["a:1"]);
        servers.set(vec!["b:2".to_owned()]).unwrap();
        assert_eq!(*clone.get(), ["b:2"]);
    }
}
