//! Hosts of services, also outside of the clusterset, and the namespaces that a resource is
//! exported to.

use agent_policy::{Clients, ClusterDomain, DEFAULT_CLUSTER_DOMAIN, Domain, Hostname, ServiceRef};
use federation_model::ids::check_label;
use federation_model::{Namespace, ServiceId, ServiceName};
use serde::Deserialize;

use crate::checks::short;
use crate::list::List;

/// What can follow `.svc.` in a host, and the domain that it means.
fn domains(cluster_domain: &ClusterDomain) -> [(&str, Domain); 3] {
    [
        ("clusterset.local", Domain::Clusterset),
        (cluster_domain.as_str(), Domain::Cluster),
        (DEFAULT_CLUSTER_DOMAIN, Domain::Cluster),
    ]
}

/// The host of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    name: ServiceName,
    /// `None`: that of the resource.
    namespace: Option<Namespace>,
    domain: Option<Domain>,
}

/// A host that no Service can have.
fn external(host: &str, cluster_domain: &ClusterDomain) -> Option<Host> {
    let host = Hostname::try_from(host.to_owned()).ok()?;
    let is_wildcard_of_services =
        host.as_str().starts_with('*') && concerns_services(&host, cluster_domain);
    // Users of `*.shop` mean the services of a namespace.
    if is_wildcard_of_services || host.as_str().matches('.').count() < 2 {
        return None;
    }
    Host::with_name(&host)
}

/// Whether it is the name of services of the clusterset, or includes such names.
pub(super) fn concerns_services(host: &Hostname, cluster_domain: &ClusterDomain) -> bool {
    let is_in = |domain: &str| host.as_str().ends_with(&format!(".svc.{domain}"));
    domains(cluster_domain).into_iter().any(|(domain, _)| {
        is_in(domain)
            || Hostname::try_from(format!("any.svc.{domain}"))
                .is_ok_and(|service| host.covers(&service))
    })
}

impl Host {
    pub(super) fn parse(host: &str, cluster_domain: &ClusterDomain) -> Result<Self, String> {
        let in_domain = |(name, domain)| {
            Some((
                host.strip_suffix(name)?.strip_suffix(".svc.")?,
                Some(domain),
            ))
        };

        let suffix = domains(cluster_domain)
            .into_iter()
            .find_map(in_domain)
            .or_else(|| Some((host.strip_suffix(".svc")?, None)));
        let (service, domain) = suffix.unwrap_or((host, None));

        let parts = match service.split_once('.') {
            Some((name, namespace)) => name.parse().ok().zip(namespace.parse().ok().map(Some)),
            None if suffix.is_some() => None,
            None => service.parse().ok().map(|name| (name, None)),
        };

        match parts {
            Some((name, namespace)) => Ok(Self { name, namespace, domain }),
            None => external(host, cluster_domain).ok_or_else(|| {
                let host = short(host);
                format!("{host:?} is not the host of a service, nor a complete name such as api.example.com")
            }),
        }
    }

    fn with_name(host: &Hostname) -> Option<Self> {
        let ServiceId { name, namespace } = host.id()?;
        Some(Self {
            name,
            namespace: Some(namespace),
            domain: Some(Domain::External),
        })
    }

    /// An entry of the `hosts` of a VirtualService, which can also be a wildcard of Services.
    pub(super) fn of_routes(host: &str, cluster_domain: &ClusterDomain) -> Result<Self, String> {
        Self::parse(host, cluster_domain).or_else(|message| {
            let in_default_domain = host.strip_suffix(DEFAULT_CLUSTER_DOMAIN);
            let name = in_default_domain.map_or_else(
                || host.to_owned(),
                |start| [start, cluster_domain.as_str()].concat(),
            );
            let wildcard = Hostname::try_from(name)
                .ok()
                .filter(|name| concerns_services(name, cluster_domain));
            wildcard.as_ref().and_then(Self::with_name).ok_or(message)
        })
    }

    /// The service that a resource of this namespace means.
    pub(super) fn into_service(self, namespace: &Namespace) -> ServiceRef {
        let namespace = self.namespace.unwrap_or_else(|| namespace.clone());
        ServiceRef {
            id: ServiceId {
                namespace,
                name: self.name,
            },
            domain: self.domain,
        }
    }
}

/// The name of a subset, in lower case. It is part of the names of Envoy's clusters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct SubsetName(pub(super) String);

impl TryFrom<String> for SubsetName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let name = name.to_ascii_lowercase();
        check_label("subset name", &name).map_err(|error| error.to_string())?;
        Ok(Self(name))
    }
}

/// `exportTo`.
pub(super) type ExportTo = List<Export, 1_000>;

/// The clients to which a resource applies.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) enum Export {
    OwnNamespace,
    All,
    NoNamespace,
    To(Namespace),
}

impl TryFrom<String> for Export {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "." => Ok(Self::OwnNamespace),
            "*" => Ok(Self::All),
            "~" => Ok(Self::NoNamespace),
            name => name
                .parse()
                .map(Self::To)
                .map_err(|error| error.to_string()),
        }
    }
}

impl ExportTo {
    /// The clients to which a resource of this namespace applies.
    pub(super) fn into_clients(self, own: &Namespace) -> Clients {
        if self.0.is_empty() || self.0.iter().any(|export| matches!(export, Export::All)) {
            return Clients::All;
        }

        let namespace = |export| match export {
            Export::OwnNamespace => Some(own.clone()),
            Export::To(namespace) => Some(namespace),
            Export::All | Export::NoNamespace => None,
        };
        Clients::In(self.0.into_iter().filter_map(namespace).collect())
    }
}
