//! `dns check`: tests the delegation of a zone, and each of its name servers.

mod expected;
mod name_server;
mod parent;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use federation_model::GlobalHost;
use futures::future::join_all;
use hickory_proto::rr::Name;
use serde::Serialize;

use self::name_server::Expectation;
use super::hosts;
use super::query::{to_name, to_text};
use crate::arguments::{ConnectionArgs, ZoneArgs};
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, counted};

/// The name servers of the delegation, with their addresses.
type NameServers = BTreeMap<Name, BTreeSet<SocketAddr>>;

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ZoneCheck {
    zone: GlobalHost,
    healthy: bool,
    name_servers: Vec<TestedAddress>,
    /// The hosts whose answers were tested.
    hosts: Vec<GlobalHost>,
    problems: Vec<Problem>,
    notes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct TestedAddress {
    name: String,
    address: SocketAddr,
    healthy: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Problem {
    text: String,
    next: String,
}

impl Problem {
    fn new(text: String, next: impl Into<String>) -> Self {
        Self {
            text,
            next: next.into(),
        }
    }
}

/// Reads the catalog, and checks the zone. The name servers work without federation servers, so
/// they are tested in any case.
pub(super) async fn run(connection: &ConnectionArgs, arguments: &ZoneArgs) -> ZoneCheck {
    let catalog = async { Client::connect(connection).await?.catalog(None).await }.await;
    let mut check = check_zone(arguments, catalog.as_ref().ok()).await;

    if let Err(failure) = catalog {
        let text = format!(
            "the answers for the granted hosts were not tested: {}",
            failure.cause()
        );

        if failure.kind() == Kind::Usage && connection.servers.is_empty() {
            check.notes.push(text);
        } else {
            check.problems.push(Problem::new(
                text,
                failure.next_step().unwrap_or("isthmus status"),
            ));
            check.healthy = false;
        }
    }

    check
}

/// Checks the zone, and with a catalog also its granted hosts.
pub async fn check_zone(arguments: &ZoneArgs, catalog: Option<&CatalogView>) -> ZoneCheck {
    let mut problems = Vec::new();
    let mut notes = Vec::new();
    let delegated = find_name_servers(arguments, &mut problems).await;
    let all_hosts = catalog
        .map(|catalog| hosts::report(catalog).hosts)
        .unwrap_or_default();
    let hosts = expected::answers(&all_hosts, &arguments.zone, &mut problems);

    if catalog.is_some() && hosts.is_empty() {
        notes.push(
            "no granted host of this zone has an address; list the hosts: isthmus dns hosts"
                .to_owned(),
        );
    }

    if delegated.len() == 1 {
        notes.push(
            "the zone has only one name server, so it does not survive the loss of that cluster"
                .to_owned(),
        );
    }

    let names = delegated.keys().cloned().collect();
    let expectation = Expectation {
        zone: to_name(&arguments.zone),
        name_servers: names,
        hosts: &hosts,
    };

    let mut addresses = Vec::new();

    for (name, all) in &delegated {
        for &address in all {
            if all.iter().any(SocketAddr::is_ipv4) && lacks_ipv6_route(address) {
                notes.push(format!(
                    "{address} was not tested, because this machine has no route to it"
                ));
            } else {
                addresses.push((to_text(name), address));
            }
        }
    }

    let found = join_all(
        addresses
            .iter()
            .map(|(name, address)| expectation.test(name, *address)),
    )
    .await;

    let mut name_servers = Vec::new();
    for ((name, address), found) in addresses.into_iter().zip(found) {
        name_servers.push(TestedAddress {
            name,
            address,
            healthy: found.is_empty(),
        });
        problems.extend(found);
    }

    let hosts = hosts.into_iter().map(|expected| expected.host).collect();
    ZoneCheck {
        zone: arguments.zone.clone(),
        healthy: problems.is_empty(),
        name_servers,
        hosts,
        problems,
        notes,
    }
}

async fn find_name_servers(arguments: &ZoneArgs, problems: &mut Vec<Problem>) -> NameServers {
    if arguments.name_servers.is_empty() {
        return parent::delegation(arguments, problems)
            .await
            .unwrap_or_else(|problem| {
                problems.push(problem);
                NameServers::new()
            });
    }

    let mut given = NameServers::new();
    for server in &arguments.name_servers {
        let address = (server.address, server.port.unwrap_or(arguments.port)).into();
        given
            .entry(to_name(&server.name))
            .or_default()
            .insert(address);
    }

    given
}

/// Connecting a UDP socket only looks up the route.
fn lacks_ipv6_route(address: SocketAddr) -> bool {
    address.is_ipv6()
        && std::net::UdpSocket::bind("[::]:0")
            .and_then(|socket| socket.connect(address))
            .is_err()
}

impl ZoneCheck {
    /// Returns a failure if there are problems.
    pub fn to_result(&self) -> Result<(), Failure> {
        match self.problems.len() {
            0 => Ok(()),
            count => Err(Failure::new(
                Kind::Refused,
                counted(count, "problem") + " found",
            )),
        }
    }
}

impl Report for ZoneCheck {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["NAME SERVER", "ADDRESS", "RESULT"]);
        for TestedAddress {
            name,
            address,
            healthy,
        } in &self.name_servers
        {
            table.row([
                name.clone(),
                address.to_string(),
                if *healthy { "ok" } else { "failed" }.to_owned(),
            ]);
        }

        let mut text = if self.name_servers.is_empty() {
            String::new()
        } else {
            table.to_text()
        };

        text.extend(
            self.problems
                .iter()
                .map(|it| format!("Problem: {}\n    next: {}\n", it.text, it.next)),
        );

        text.extend(self.notes.iter().map(|note| format!("Note: {note}\n")));
        if self.healthy {
            text += &format!(
                "No problems in {}; hosts tested: {}\n",
                self.zone,
                self.hosts.len()
            );
        }

        text
    }
}
