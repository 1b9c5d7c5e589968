//! Looks up a question in the DNS table, as the DNS specification of KEP-1645 defines. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_ir::dns::{DnsEndpoint, DnsKind, DnsPort, DnsService, DnsTable};
use federation_model::ServiceId;
use hickory_proto::rr::{Name, Record, RecordType};

use super::name::{self, ZoneName};
use super::record;

/// Maximum number of records in the additional section. They are optional, and must not make the
/// response too large for UDP.
const MAX_ADDITIONALS: usize = 16;

/// The answer to a question about a name of the zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Records of the requested type.
    Records {
        /// At least one.
        answers: Vec<Record>,
        /// Addresses of the targets in `answers`.
        additionals: Vec<Record>,
    },
    /// The name exists, but has no records of the requested type.
    NoData,
    /// Neither the name nor any name below it exists (RFC 8020).
    NxDomain,
    /// The table is not loaded yet.
    NotLoaded,
}

impl Answer {
    fn records(answers: Vec<Record>, mut additionals: Vec<Record>) -> Self {
        if answers.is_empty() {
            return Self::NoData;
        }
        additionals.truncate(MAX_ADDITIONALS);
        Self::Records {
            answers,
            additionals,
        }
    }
}

/// Looks up the records of a name; `None` if it belongs to another zone. The answer repeats the
/// upper and lower case of `name`, because some resolvers check it against spoofing.
pub fn look_up(table: Option<&DnsTable>, name: &Name, kind: RecordType) -> Option<Answer> {
    let parsed = name::parse(name)?;
    let Some(table) = table else {
        return Some(Answer::NotLoaded);
    };

    Some(match parsed {
        ZoneName::Apex if kind == RecordType::SOA => {
            Answer::records(vec![record::soa(record::TTL_SECONDS)], Vec::new())
        }
        ZoneName::Apex | ZoneName::Services => Answer::NoData,
        ZoneName::Version if kind == RecordType::TXT => {
            Answer::records(vec![record::version(name)], Vec::new())
        }
        ZoneName::Version => Answer::NoData,
        ZoneName::Namespace(namespace) => no_data_if(name::has_namespace(table, &namespace)),
        ZoneName::Service(id) => with_service(table, &id, |service| {
            service_records(name, &id, service, kind)
        }),
        ZoneName::PortProtocol(id, protocol) => with_service(table, &id, |service| {
            no_data_if(
                service
                    .ports
                    .iter()
                    .any(|port| port.name.is_some() && port.protocol == protocol),
            )
        }),
        ZoneName::Port {
            service: id,
            name: port,
            protocol,
        } => with_service(table, &id, |service| {
            let named = |found: &&DnsPort| {
                found.protocol == protocol
                    && found
                        .name
                        .as_ref()
                        .is_some_and(|name| name.as_str() == port)
            };

            match service.ports.iter().find(named) {
                Some(port) if kind == RecordType::SRV => {
                    srv_records(name, &id, service, std::slice::from_ref(port))
                }
                Some(_) => Answer::NoData,
                None => Answer::NxDomain,
            }
        }),
        // The specification reserves this name: it never has records. With endpoints below it, the
        // answer must still not be NXDOMAIN, because that denies the names below as well (RFC
        // 8020).
        ZoneName::Cluster(id, cluster) => with_service(table, &id, |service| {
            no_data_if(endpoints(service).any(|endpoint| endpoint.cluster.as_str() == cluster))
        }),
        ZoneName::Endpoint {
            service: id,
            cluster,
            hostname,
        } => with_service(table, &id, |service| {
            let mut found = endpoints(service)
                .filter(|e| {
                    e.cluster.as_str() == cluster && e.hostname.eq_ignore_ascii_case(&hostname)
                })
                .peekable();
            if found.peek().is_none() {
                return Answer::NxDomain;
            }

            address_records(name, found.map(|endpoint| endpoint.address), kind)
        }),
        ZoneName::Unknown => Answer::NxDomain,
    })
}

fn with_service(
    table: &DnsTable,
    id: &ServiceId,
    answer: impl FnOnce(&DnsService) -> Answer,
) -> Answer {
    table
        .services
        .get(id)
        .map_or(Answer::NxDomain, |service| answer(service))
}

fn no_data_if(exists: bool) -> Answer {
    if exists {
        Answer::NoData
    } else {
        Answer::NxDomain
    }
}

fn endpoints(service: &DnsService) -> impl Iterator<Item = &DnsEndpoint> {
    match &service.kind {
        DnsKind::Vip(_) => None,
        DnsKind::Headless(endpoints) => Some(endpoints.iter()),
    }
    .into_iter()
    .flatten()
}

/// The endpoints under the name of the service. Drained ones are the last resort.
fn serving(endpoints: &BTreeSet<DnsEndpoint>) -> impl Iterator<Item = &DnsEndpoint> {
    let all_are_drained = endpoints.iter().all(|endpoint| endpoint.is_drained);
    endpoints
        .iter()
        .filter(move |endpoint| all_are_drained || !endpoint.is_drained)
}

fn service_addresses(service: &DnsService) -> BTreeSet<IpAddr> {
    match &service.kind {
        DnsKind::Vip(vips) => vips.iter().copied().collect(),
        DnsKind::Headless(endpoints) => serving(endpoints)
            .map(|endpoint| endpoint.address)
            .collect(),
    }
}

/// Records of a service's own name. An SRV query returns all ports: not part of the specification,
/// but its conformance suite expects it, and CoreDNS does the same.
fn service_records(name: &Name, id: &ServiceId, service: &DnsService, kind: RecordType) -> Answer {
    match kind {
        RecordType::SRV => srv_records(name, id, service, &service.ports),
        _ => address_records(name, service_addresses(service), kind),
    }
}

/// SRV records for these ports. A record has no protocol, so TCP and UDP on the same port are one
/// record.
fn srv_records(name: &Name, id: &ServiceId, service: &DnsService, ports: &[DnsPort]) -> Answer {
    let host = record::name(&format!("{}.", id.host()));
    let mut targets = BTreeSet::new();
    let mut addresses = BTreeSet::new();

    match &service.kind {
        DnsKind::Vip(vips) => {
            targets.extend(ports.iter().map(|port| (host.clone(), port.port)));
            addresses.extend(vips.iter().map(|vip| (host.clone(), *vip)));
        }
        DnsKind::Headless(endpoints) => {
            for endpoint in serving(endpoints) {
                let DnsEndpoint {
                    hostname, cluster, ..
                } = endpoint;
                let target = record::name(&format!("{hostname}.{cluster}.{host}"));

                // The root stands for a name that is too long.
                if !target.is_root() {
                    targets.extend(
                        ports
                            .iter()
                            .map(|port| (target.clone(), endpoint.port(port))),
                    );
                    addresses.insert((target, endpoint.address));
                }
            }
        }
    }

    let answers = targets
        .into_iter()
        .map(|(target, port)| record::srv(name, port, target));
    let additionals = addresses
        .iter()
        .map(|(target, address)| record::address(target, *address));
    Answer::records(answers.collect(), additionals.collect())
}

fn address_records(name: &Name, all: impl IntoIterator<Item = IpAddr>, kind: RecordType) -> Answer {
    let matches = |address: &IpAddr| match kind {
        RecordType::A => address.is_ipv4(),
        RecordType::AAAA => address.is_ipv6(),
        RecordType::ANY => true,
        _ => false,
    };

    let unique: BTreeSet<IpAddr> = all.into_iter().filter(matches).collect();
    Answer::records(
        unique
            .into_iter()
            .map(|address| record::address(name, address))
            .collect(),
        Vec::new(),
    )
}

#[cfg(test)]
mod tests;
