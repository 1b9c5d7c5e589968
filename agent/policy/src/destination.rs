//! The services that rules refer to.

use std::num::NonZeroU16;

use federation_model::{Namespace, ServiceId};
use serde::{Deserialize, Serialize};

use crate::{ClusterDomain, Hostname};

/// The DNS domain of a service. The same name can exist in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Domain {
    /// `svc.clusterset.local`: the endpoints of all clusters that export the service.
    Clusterset,
    /// `svc.cluster.local`: the endpoints of the local cluster.
    Cluster,
    /// External services, which ServiceEntries declare. Their ids follow from their names: see
    /// [`Hostname::id`].
    External,
}

/// Stands for the dots in the id of an external host. No Service and hardly any host has it.
const DOT: &str = "---";
/// Stands for `*` there.
const ANY: &str = "any---name";
/// The namespace of a host without a dot. No domain leads to four hyphens.
const NO_DOMAIN: &str = "no----domain";

impl Hostname {
    /// The id of the host in [`Domain::External`]: its first label is the name, and the rest the
    /// namespace. So `example.com` has the same id as a Service that resources call `example.com`.
    /// `None` for `*`, or if a part is too long.
    pub fn id(&self) -> Option<ServiceId> {
        let Some((name, domain)) = self.as_str().split_once('.') else {
            return Some(ServiceId {
                namespace: NO_DOMAIN.parse().ok()?,
                name: self.as_str().parse().ok()?,
            });
        };

        let name = if name == "*" {
            ANY
        } else {
            Some(name).filter(|name| *name != ANY)?
        };

        let domain = Some(domain).filter(|domain| !domain.contains(DOT))?;
        Some(ServiceId {
            namespace: domain.replace('.', DOT).parse().ok()?,
            name: name.parse().ok()?,
        })
    }
}

impl Domain {
    /// The complete name of a service.
    pub fn host(self, id: &ServiceId, cluster_domain: &ClusterDomain) -> String {
        let ServiceId { namespace, name } = id;
        match self {
            Self::Cluster => format!("{name}.{namespace}.svc.{cluster_domain}"),
            Self::Clusterset => format!("{name}.{namespace}.svc.clusterset.local"),
            Self::External => external_host(id),
        }
    }
}

/// The name of the host with this id in [`Domain::External`]. It reverses [`Hostname::id`].
pub fn external_host(ServiceId { namespace, name }: &ServiceId) -> String {
    if namespace.as_str() == NO_DOMAIN {
        return name.to_string();
    }

    let name = if name.as_str() == ANY {
        "*"
    } else {
        name.as_str()
    };
    format!("{name}.{}", namespace.as_str().replace(DOT, "."))
}

/// A service that a resource names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceRef {
    /// The service.
    pub id: ServiceId,
    /// `None` if the resource does not say it, as with the host `reviews`: a rule for such a
    /// service applies in all domains, and its destinations are in the domain of the request if
    /// they exist there.
    pub domain: Option<Domain>,
}

/// Where a request goes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Destination {
    pub service: ServiceRef,
    /// `None`: the port of the request, or the only port of the service.
    pub port: Option<NonZeroU16>,
    /// The name of a [`Subset`](crate::Subset) of the service; `None`: all endpoints.
    pub subset: Option<String>,
    /// The namespace of the route, which decides between the ServiceEntries for a host. `None` in
    /// EnvoyFilters, and in resources that a release before 0.3 has saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route_namespace: Option<Namespace>,
}

impl ServiceRef {
    /// Its complete name in each domain that it can mean.
    pub fn hosts(&self, cluster_domain: &ClusterDomain) -> impl Iterator<Item = String> {
        let domains = [Domain::Cluster, Domain::Clusterset, Domain::External].into_iter();
        domains
            .filter(|domain| self.domain.is_none_or(|own| own == *domain))
            .map(|domain| domain.host(&self.id, cluster_domain))
    }

    /// Its name, if that is a wildcard which includes the names of Services, such as
    /// `*.shop.svc.cluster.local`.
    pub fn service_wildcard(&self, cluster_domain: &ClusterDomain) -> Option<Hostname> {
        if self.domain != Some(Domain::External) || self.id.name.as_str() != ANY {
            return None;
        }

        let host = external_host(&self.id);
        let suffix = host.trim_start_matches('*');
        let includes_services = [cluster_domain.as_str(), "clusterset.local"]
            .into_iter()
            .any(|domain| {
                let services = format!(".svc.{domain}");
                suffix.ends_with(&services) || services.ends_with(suffix)
            });

        if includes_services {
            Hostname::try_from(host).ok()
        } else {
            None
        }
    }

    /// Its id as the host of a ServiceEntry, which can also have the form of a Service's name.
    pub fn external_id(&self, cluster_domain: &ClusterDomain) -> Option<ServiceId> {
        match self.domain {
            None | Some(Domain::External) => Some(self.id.clone()),
            Some(domain) => Hostname::try_from(domain.host(&self.id, cluster_domain))
                .ok()?
                .id(),
        }
    }

    /// Its complete name, or `name.namespace` if the resource names no domain.
    pub fn name(&self, cluster_domain: &ClusterDomain) -> String {
        match self.domain {
            None => format!("{}.{}", self.id.name, self.id.namespace),
            Some(domain) => domain.host(&self.id, cluster_domain),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn ids_of_external_hosts_stand_for_their_names() {
        for name in [
            "legacy",
            "example.com",
            "api.example.com",
            "*.s3.eu-central-1.amazonaws.com",
            "a.xn--p1ai",
        ] {
            let id = Hostname::try_from(name.to_owned()).unwrap().id().unwrap();
            assert_eq!(external_host(&id), name);
        }

        for name in ["*", "a.b---c.com", &format!("a.{}.com", "b".repeat(70))] {
            assert_eq!(
                Hostname::try_from(name.to_owned()).unwrap().id(),
                None,
                "{name}"
            );
        }
    }
}
