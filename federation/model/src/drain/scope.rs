//! The part of a cluster that a drain covers.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::active_cluster::ServiceHash;
use crate::export::Export;
use crate::ids::{ClusterId, InvalidId, InvalidServiceId, ServiceId, Zone};

/// The namespace of the services in [hidden](DrainScope::hidden) scopes.
const HIDDEN_NAMESPACE: &str = "isthmus-hidden";

/// What a drain covers. Written as `*`, `shop/catalog` or `zone=eu-west-1a`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DrainScope {
    /// All exports and global hosts of the cluster.
    #[default]
    Cluster,
    /// One export. The agents of the clients move its traffic.
    Service(ServiceId),
    /// The endpoints of all exports in one zone. The cluster's own agent publishes them as not
    /// ready.
    Zone(Zone),
}

/// An error in the text of a [`DrainScope`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDrainScope {
    /// The zone is invalid.
    #[error(transparent)]
    Zone(#[from] InvalidId),
    /// The service is invalid.
    #[error(transparent)]
    Service(#[from] InvalidServiceId),
}

impl DrainScope {
    /// The same scope with a hash instead of the name of its service, for the clusters that may not
    /// know the name. It has the form of a service, so that release 0.5 can decode it.
    #[must_use]
    pub fn hidden(&self) -> Self {
        match self {
            Self::Service(service) if !self.is_hidden() => {
                let name = format!("{HIDDEN_NAMESPACE}/h{:016x}", ServiceHash::of(service).0);
                Self::Service(name.parse().expect("both parts are DNS labels"))
            }
            other => other.clone(),
        }
    }

    pub fn service(&self) -> Option<&ServiceId> {
        match self {
            Self::Service(service) => Some(service),
            Self::Cluster | Self::Zone(_) => None,
        }
    }

    pub fn is_hidden(&self) -> bool {
        matches!(self, Self::Service(service) if service.namespace.as_str() == HIDDEN_NAMESPACE)
    }

    /// The scope with the name of its service, if it hides one of the `services`.
    #[must_use]
    pub fn revealed<'a>(&self, services: impl IntoIterator<Item = &'a ServiceId>) -> Self {
        if !self.is_hidden() {
            return self.clone();
        }

        let mut named = services.into_iter().cloned().map(Self::Service);
        named
            .find(|scope| scope.hidden() == *self)
            .unwrap_or_else(|| self.clone())
    }

    /// Whether it covers any endpoint of an export of the drained cluster.
    pub fn affects(&self, export: &Export) -> bool {
        match self {
            Self::Cluster => true,
            Self::Service(service) => *service == export.service,
            Self::Zone(zone) => export
                .localities
                .iter()
                .any(|locality| locality.zone.as_ref() == Some(zone)),
        }
    }

    /// Whether its drain leaves `service` reachable. The members of a StatefulSet are not
    /// interchangeable, so only a fence or the drain of a zone takes the export of a single pod.
    pub fn spares(&self, service: &ServiceId, is_fence: bool) -> bool {
        service.name.is_of_pod() && !is_fence && !matches!(self, Self::Zone(_))
    }

    /// Names this part of `cluster` in a sentence: `east`, `shop/catalog in east` or
    /// `zone a of east`.
    pub fn describe(&self, cluster: &ClusterId) -> String {
        match self {
            Self::Cluster => cluster.to_string(),
            Self::Service(service) => format!("{service} in {cluster}"),
            Self::Zone(zone) => format!("zone {zone} of {cluster}"),
        }
    }
}

impl fmt::Display for DrainScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("*"),
            Self::Service(service) => service.fmt(f),
            Self::Zone(zone) => write!(f, "zone={zone}"),
        }
    }
}

impl FromStr for DrainScope {
    type Err = InvalidDrainScope;
    fn from_str(text: &str) -> Result<Self, InvalidDrainScope> {
        match text.strip_prefix("zone=") {
            Some(zone) => Ok(Self::Zone(zone.parse()?)),
            None if text == "*" => Ok(Self::Cluster),
            None => Ok(Self::Service(text.parse()?)),
        }
    }
}

impl TryFrom<String> for DrainScope {
    type Error = InvalidDrainScope;
    fn try_from(text: String) -> Result<Self, InvalidDrainScope> {
        text.parse()
    }
}

impl From<DrainScope> for String {
    fn from(scope: DrainScope) -> Self {
        scope.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scope_survives_formatting_and_parsing() {
        for text in ["*", "shop/catalog", "zone/a", "zone=eu-west-1a"] {
            assert_eq!(text.parse::<DrainScope>().unwrap().to_string(), text);
        }
        for wrong in ["", "shop", "zone=", "zone=a/b", "shop/*"] {
            assert!(wrong.parse::<DrainScope>().is_err(), "{wrong}");
        }
    }
}
