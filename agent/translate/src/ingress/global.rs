//! Global hosts: which Gateway publishes a host to the federation, and with which addresses.
//!
//! Reading order: `annotations` → this file (owners of hosts) → [`health`].

mod annotations;
pub mod health;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, Gateway, Kind, ObjectKey};
use agent_policy::Hostname;
use agent_policy::health_check::HealthCheck;
use federation_model::global_host::{IngressHost, MAX_GLOBAL_HOSTS};
use federation_model::{GlobalHost, Namespace};
use serde_json::Value;

use self::annotations::{GLOBAL, HEALTH_CHECK, PUBLIC_ADDRESSES};
use super::listeners::{ListenerProtocol, PlannedListener};
use super::{EnvoyState, GatewayAddress, Ingresses, hosts};
use crate::status::conditions::{Cause, Condition};

/// The type of the condition of a Gateway with the annotation.
const CONDITION: &str = "isthmus.dev/GlobalHosts";
/// Maximum number of reported problems of one Gateway.
const MAX_PROBLEMS: usize = 8;

/// Which Gateways publish global hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GlobalHostSettings {
    /// The namespaces of these Gateways; `None`: all.
    pub namespaces: Option<BTreeSet<Namespace>>,
    /// Whether Gateways are read from files. Their Envoys then run at `spec.addresses`, and have no
    /// Service.
    pub is_from_files: bool,
}

/// A Gateway with the annotation `isthmus.dev/global`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalGateway {
    key: ObjectKey,
    created: String,
    /// The addresses of all its hosts.
    public: IngressHost,
    /// The addresses of its Envoys, if it is from a file.
    fixed_envoys: Option<Vec<IpAddr>>,
    hosts: BTreeMap<GlobalHost, ClaimedHost>,
    health_check: Option<HealthCheck>,
    /// Each with the name of its annotation.
    problems: Vec<(&'static str, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ClaimedHost {
    name: Hostname,
    /// Whether one of its listeners is not programmed, for example for lack of a certificate.
    has_invalid_listener: bool,
}

impl GlobalHostSettings {
    fn allows(&self, namespace: &str) -> bool {
        self.namespaces
            .as_ref()
            .is_none_or(|all| all.iter().any(|it| it.as_str() == namespace))
    }
}

/// The annotations of a Gateway that are invalid in any cluster.
pub(crate) fn check_annotations(key: &ObjectKey, gateway: &Gateway) -> Vec<Problem> {
    let entries = &gateway.metadata.annotations;
    let errors = match annotations::is_global(entries) {
        Ok(false) => Vec::new(),
        Ok(true) => vec![
            (
                PUBLIC_ADDRESSES,
                annotations::public_addresses(entries, &[]).err(),
            ),
            (HEALTH_CHECK, annotations::health_check(entries).err()),
        ],
        Err(message) => vec![(GLOBAL, Some(message))],
    };

    let problem = |(annotation, message): (&str, Option<String>)| {
        Some(Problem::in_field(
            Severity::Warning,
            Reason::GlobalHostIgnored,
            &Gateway::RESOURCE,
            key.clone(),
            FieldPath::of(&["metadata", "annotations", annotation]),
            message?,
        ))
    };
    errors.into_iter().filter_map(problem).collect()
}

impl GlobalGateway {
    /// The hosts that a Gateway asks for; `None` if it is not global.
    pub(super) fn new(
        (key, gateway): (&ObjectKey, &Gateway),
        listeners: &[PlannedListener<'_>],
        settings: &GlobalHostSettings,
    ) -> Option<Self> {
        let permitted = match annotations::is_global(&gateway.metadata.annotations) {
            Ok(false) => return None,
            Ok(true) if settings.allows(&key.namespace) => Ok(()),
            Ok(true) => Err("this namespace may not publish global hosts; ask an operator to add it to the chart value globalDns.namespaces".to_owned()),
            Err(message) => Err(message),
        };

        let requested = gateway
            .spec
            .addresses
            .iter()
            .filter_map(|it| it.value.as_ref()?.parse().ok());

        let mut global = Self {
            key: key.clone(),
            created: gateway.state.created.clone(),
            public: IngressHost::default(),
            fixed_envoys: settings.is_from_files.then(|| requested.collect()),
            hosts: BTreeMap::new(),
            health_check: None,
            problems: Vec::new(),
        };

        match permitted {
            Ok(()) => {
                global.read_addresses(gateway);
                global.read_hosts(listeners);
                global.read_health_check(gateway);
            }
            Err(message) => global.problems.push((GLOBAL, message)),
        }

        Some(global)
    }

    fn read_addresses(&mut self, gateway: &Gateway) {
        // Only the leader writes the Services, so all replicas use the status in the API server.
        let own = match &self.fixed_envoys {
            Some(addresses) => addresses.iter().copied().map(GatewayAddress::Ip).collect(),
            None => EnvoyState::from_status(&gateway.state.status).addresses,
        };

        if self.fixed_envoys.as_ref().is_some_and(Vec::is_empty) {
            self.problems.push((
                GLOBAL,
                "no Envoy is known; add its IP address to spec.addresses".to_owned(),
            ));
        }

        match annotations::public_addresses(&gateway.metadata.annotations, &own) {
            Ok(public) => self.public = public,
            Err(message) => self.problems.push((PUBLIC_ADDRESSES, message)),
        }
    }

    fn read_health_check(&mut self, gateway: &Gateway) {
        match annotations::health_check(&gateway.metadata.annotations) {
            Ok(check) => self.health_check = check,
            Err(message) => self.problems.push((HEALTH_CHECK, message)),
        }
    }

    fn read_hosts(&mut self, listeners: &[PlannedListener<'_>]) {
        use ListenerProtocol::{Http, Https, Tls};

        let is_public = |it: &&PlannedListener<'_>| {
            it.accepted.is_ok()
                && !it.is_mesh_mtls
                && matches!(it.protocol, Some(Http | Https | Tls(_)))
        };

        let listeners: Vec<_> = listeners.iter().filter(is_public).collect();
        let names = listeners
            .iter()
            .flat_map(|it| route_hosts(it).chain([&it.hostname]));
        let names: BTreeSet<_> = names.filter(|name| **name != Hostname::any()).collect();

        if names.is_empty() {
            self.problems.push((
                GLOBAL,
                "no listener or route has a host name; add one".to_owned(),
            ));
        }

        // Not those of ListenerSets, which other namespaces can add.
        let invalid = listeners
            .iter()
            .filter(|it| !it.is_programmed() && it.owner.0 == "Gateway");

        let on_port = |port| {
            Vec::from_iter(
                listeners
                    .iter()
                    .copied()
                    .filter(|it| it.listener.port == port),
            )
        };

        let invalid: Vec<_> = invalid.map(|it| (*it, on_port(it.listener.port))).collect();

        for name in names {
            let has_invalid_listener = invalid.iter().any(|(listener, on_port)| {
                hosts::is_own(listener, on_port, name)
                    && route_hosts(listener).any(|it| it.covers(name))
            });

            match name.as_str().parse() {
                Ok(host) => {
                    self.hosts.insert(
                        host,
                        ClaimedHost {
                            name: name.clone(),
                            has_invalid_listener,
                        },
                    );
                }
                Err(error) => self
                    .problems
                    .push((GLOBAL, format!("{name} is ignored: {error}"))),
            }
        }
    }

    /// Removes the hosts that an older Gateway has, or that a wildcard of an older Gateway in
    /// another namespace covers.
    fn yield_to(&mut self, owners: &BTreeMap<GlobalHost, ObjectKey>) {
        self.hosts.retain(|host, _| match host.find_in(owners) {
            Some((taken, owner)) if taken == host || owner.namespace != self.key.namespace => {
                let message = format!(
                    "{host} is ignored, because the older Gateway {owner} publishes {taken}; attach the route to that Gateway"
                );
                self.problems.push((GLOBAL, message));
                false
            }
            _ => true,
        });
    }

    fn findings(&self) -> impl Iterator<Item = Problem> {
        self.problems.iter().map(|(annotation, message)| {
            Problem::in_field(
                Severity::Warning,
                Reason::GlobalHostIgnored,
                &Gateway::RESOURCE,
                self.key.clone(),
                FieldPath::of(&["metadata", "annotations", annotation]),
                message.clone(),
            )
        })
    }

    fn condition(&self) -> Condition {
        if self.problems.is_empty() {
            return Condition {
                reason: "Accepted",
                ..Condition::new(CONDITION, &Ok(()))
            };
        }

        let messages = self
            .problems
            .iter()
            .map(|(annotation, message)| format!("{annotation}: {message}"));

        Condition::new(
            CONDITION,
            &Err(Cause::new(
                "GlobalHostIgnored",
                Vec::from_iter(messages).join(". "),
            )),
        )
    }
}

fn route_hosts<'l>(listener: &'l PlannedListener<'_>) -> impl Iterator<Item = &'l Hostname> {
    listener
        .routes
        .iter()
        .flat_map(|attached| &attached.hostnames)
}

/// Gives each host to the oldest Gateway, and reports the problems as findings and in the statuses.
pub(super) fn assign_hosts(planned: &mut Ingresses) {
    planned
        .global
        .sort_by(|a, b| (&a.created, &a.key).cmp(&(&b.created, &b.key)));

    let mut owners = BTreeMap::new();
    for gateway in &mut planned.global {
        gateway.yield_to(&owners);
        owners.extend(
            gateway
                .hosts
                .keys()
                .map(|host| (host.clone(), gateway.key.clone())),
        );
    }

    for gateway in &mut planned.global {
        if owners.len() > MAX_GLOBAL_HOSTS && !gateway.hosts.is_empty() {
            let message = format!(
                "the cluster has more than {MAX_GLOBAL_HOSTS} global hosts, so some without a grant of their own are ignored; use a wildcard"
            );
            gateway.problems.insert(0, (GLOBAL, message));
        }

        gateway.problems.truncate(MAX_PROBLEMS);
        planned.problems.extend(gateway.findings());

        if let Some(own) = planned
            .statuses
            .get_mut(&(&Gateway::RESOURCE, gateway.key.clone()))
            && let Some(Value::Array(conditions)) = own.status.get_mut("conditions")
        {
            conditions.push(gateway.condition().render(own.generation));
        }
    }
}
