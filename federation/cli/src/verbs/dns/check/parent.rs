//! Reads the delegation from the name servers of the parent zone. A resolver would return the NS
//! records of the zone itself.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use agent_dns::probe;
use agent_dns::wire::Transport;
use futures::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RecordType};

use super::{NameServers, Problem};
use crate::arguments::ZoneArgs;
use crate::verbs::dns::query::{Server, code_of, name_servers_in, to_name, to_text};

/// Maximum number of name servers of a zone that are used, and of the addresses of each.
const MAX_SERVERS: usize = 16;
const OTHER_RESOLVER: &str =
    "use another resolver with --resolver IP, or skip the parent zone with --name-server NAME=IP";

/// The resolvers in the order of preference, and the port of name servers.
struct Resolvers {
    addresses: Vec<SocketAddr>,
    port: u16,
}

/// The delegated name servers. Each without an address adds a problem.
pub(super) async fn delegation(
    arguments: &ZoneArgs,
    problems: &mut Vec<Problem>,
) -> Result<NameServers, Problem> {
    let system = || {
        let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        probe::name_servers(&text)
            .into_iter()
            .map(|address| (address, 53).into())
            .collect()
    };

    let resolvers = Resolvers {
        addresses: arguments.resolver.map_or_else(system, |it| vec![it]),
        port: arguments.port,
    };
    let zone = to_name(&arguments.zone);
    let (parent, response) = resolvers.ask_parent(&zone).await?;
    let mut names = name_servers_in(&response.authorities, &zone);

    // A server with both zones answers instead of referring.
    names.extend(name_servers_in(&response.answers, &zone));

    if names.is_empty() {
        let print = format!(
            "isthmus dns delegation {} --context CONTEXT",
            arguments.zone
        );

        let text = format!(
            "the parent zone {} does not delegate {}",
            to_text(&parent),
            arguments.zone
        );

        return Err(Problem::new(
            text,
            format!("add the records that this command prints: {print}"),
        ));
    }

    let found = join_all(
        names
            .iter()
            .take(MAX_SERVERS)
            .map(|name| resolvers.addresses_of(name)),
    )
    .await;

    let mut delegated = NameServers::new();
    for (name, addresses) in names.into_iter().zip(found) {
        let addresses = addresses.unwrap_or_else(|problem| {
            problems.push(problem);
            BTreeSet::new()
        });
        delegated.insert(name, addresses);
    }

    Ok(delegated)
}

impl Resolvers {
    /// The parent zone, and the response of the first of its name servers that answers for it.
    async fn ask_parent(&self, zone: &Name) -> Result<(Name, Message), Problem> {
        let (parent, names) = self.find_parent(zone).await?;

        let mut last = "they have no addresses".to_owned();
        for name in names.iter().take(MAX_SERVERS) {
            for address in self.addresses_of(name).await.unwrap_or_default() {
                let server = Server {
                    address,
                    transport: Transport::Udp,
                    asks_recursion: false,
                };

                last = match server.ask(zone, RecordType::NS).await {
                    Ok(response) if is_conclusive(&response) => return Ok((parent, response)),
                    Ok(response) => format!("{address} answers {}", code_of(&response)),
                    Err(error) => format!("{address}: {error}"),
                };
            }
        }

        Err(Problem::new(
            format!(
                "no name server of the parent zone {} answers: {last}",
                to_text(&parent)
            ),
            "run this command where DNS queries may leave the network, or skip the parent zone with --name-server NAME=IP",
        ))
    }

    /// The nearest name above `zone` with NS records, and their targets.
    async fn find_parent(&self, zone: &Name) -> Result<(Name, BTreeSet<Name>), Problem> {
        let mut parent = zone.clone();
        while !parent.is_root() {
            parent = parent.base_name();
            let names = name_servers_in(
                &self.resolve(&parent, RecordType::NS).await?.answers,
                &parent,
            );
            if !names.is_empty() {
                return Ok((parent, names));
            }
        }

        Err(Problem::new(
            format!("the resolver knows no parent zone of {}", to_text(zone)),
            OTHER_RESOLVER,
        ))
    }

    /// At least one address.
    async fn addresses_of(&self, name: &Name) -> Result<BTreeSet<SocketAddr>, Problem> {
        let (ipv4, ipv6) = tokio::join!(
            self.resolve(name, RecordType::A),
            self.resolve(name, RecordType::AAAA)
        );

        let records = ipv4?
            .answers
            .into_iter()
            .chain(ipv6.into_iter().flat_map(|response| response.answers));
        let addresses = records
            .filter(|record| record.name == *name)
            .filter_map(|record| record.data.ip_addr());

        let addresses = BTreeSet::from_iter(
            addresses
                .take(MAX_SERVERS)
                .map(|address| SocketAddr::new(address, self.port)),
        );

        if addresses.is_empty() {
            let text = format!("the name server {} has no address", to_text(name));
            return Err(Problem::new(
                text,
                "add an A or AAAA record for it; the target of an NS record must not be a CNAME",
            ));
        }

        Ok(addresses)
    }

    async fn resolve(&self, name: &Name, kind: RecordType) -> Result<Message, Problem> {
        let mut last = "/etc/resolv.conf has no resolver".to_owned();
        for &address in &self.addresses {
            let server = Server {
                address,
                transport: Transport::Udp,
                asks_recursion: true,
            };

            last = match server.ask(name, kind).await {
                Ok(response) if is_conclusive(&response) => return Ok(response),
                Ok(response) => format!("{address} answers {}", code_of(&response)),
                Err(error) => format!("{address}: {error}"),
            };
        }

        Err(Problem::new(
            format!(
                "cannot resolve the {kind} records of {}: {last}",
                to_text(name)
            ),
            OTHER_RESOLVER,
        ))
    }
}

fn is_conclusive(response: &Message) -> bool {
    matches!(
        response.response_code,
        ResponseCode::NoError | ResponseCode::NXDomain
    )
}
