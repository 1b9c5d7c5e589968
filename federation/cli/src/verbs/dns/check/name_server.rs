//! Tests one address of a name server.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;

use agent_dns::wire::Transport;
use futures::{StreamExt, TryStreamExt, stream};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{Name, RData, RecordType};

use super::Problem;
use super::expected::ExpectedHost;
use crate::verbs::dns::query::{Server, code_of, name_servers_in, to_text};

/// Maximum number of hosts that are tested at the same time.
const CONCURRENT_HOSTS: usize = 8;
/// A name outside of any zone (RFC 6761).
const OUTSIDE: &str = "recursion.invalid.";
const CHECK_AGENT: &str =
    "check that the agent of this cluster follows the federation servers: isthmus status";

/// What all name servers must answer.
#[derive(Debug)]
pub(super) struct Expectation<'a> {
    pub(super) zone: Name,
    pub(super) name_servers: BTreeSet<Name>,
    pub(super) hosts: &'a [ExpectedHost],
}

impl Expectation<'_> {
    /// The problems over UDP and TCP, without duplicates.
    pub(super) async fn test(&self, name: &str, address: SocketAddr) -> Vec<Problem> {
        let over = async |transport, protocol| {
            self.problems(Server { address, transport, asks_recursion: false }).await.unwrap_or_else(|error| {
                let port = address.port();
                vec![Problem::new(
                    format!("does not answer over {protocol}: {error}"),
                    format!("check that the agent runs, and that the load balancer and firewalls pass {protocol} port {port}"),
                )]
            })
        };

        let (mut problems, mut tcp) =
            tokio::join!(over(Transport::Udp, "UDP"), over(Transport::Tcp, "TCP"));
        tcp.retain(|problem| !problems.contains(problem));
        problems.extend(tcp);

        problems
            .into_iter()
            .map(|it| Problem {
                text: format!("{name} ({address}) {}", it.text),
                ..it
            })
            .collect()
    }

    /// The texts lack their subject, the name server.
    async fn problems(&self, server: Server) -> io::Result<Vec<Problem>> {
        let zone = to_text(&self.zone);
        let soa = server.ask(&self.zone, RecordType::SOA).await?;
        if soa.response_code == ResponseCode::ServFail {
            return Ok(vec![Problem::new(
                format!("has no data for {zone} (SERVFAIL)"),
                CHECK_AGENT,
            )]);
        }

        if !soa.authoritative
            || !soa
                .answers
                .iter()
                .any(|it| it.record_type() == RecordType::SOA)
        {
            return Ok(vec![Problem::new(
                format!("is not authoritative for {zone} ({})", code_of(&soa)),
                "check that the address belongs to the Service isthmus-global-dns, and the chart value globalDns.zone",
            )]);
        }

        let mut problems = Vec::new();
        let listed = name_servers_in(
            &server.ask(&self.zone, RecordType::NS).await?.answers,
            &self.zone,
        );

        if listed != self.name_servers {
            let list =
                |names: &BTreeSet<Name>| Vec::from_iter(names.iter().map(to_text)).join(", ");
            problems.push(Problem::new(
                format!("lists the name servers [{}], but the delegation has [{}]", list(&listed), list(&self.name_servers)),
                "use the same names in the parent zone, and in the chart value globalDns.nameServers of each cluster",
            ));
        }

        let outside = agent_dns::record::name(OUTSIDE);
        let recursed = Server {
            asks_recursion: true,
            ..server
        }
        .ask(&outside, RecordType::A)
        .await?;

        if recursed.recursion_available || !recursed.answers.is_empty() {
            problems.push(Problem::new(
                "offers recursion, which attackers use to amplify traffic".to_owned(),
                "expose only the Service isthmus-global-dns at this address, and no resolver",
            ));
        }

        let hosts = stream::iter(self.hosts)
            .map(|host| test_host(server, host))
            .buffered(CONCURRENT_HOSTS);
        problems.extend(hosts.try_collect::<Vec<_>>().await?.into_iter().flatten());
        Ok(problems)
    }
}

async fn test_host(server: Server, expected: &ExpectedHost) -> io::Result<Option<Problem>> {
    let ExpectedHost {
        host,
        name,
        allowed,
    } = expected;

    let mut answered = BTreeSet::new();
    for kind in [RecordType::A, RecordType::AAAA] {
        let response = server.ask(name, kind).await?;
        if response.response_code != ResponseCode::NoError {
            let next = "compare with isthmus dns hosts; the apex of a zone needs IP addresses, not an alias";
            let next = if response.response_code == ResponseCode::ServFail {
                next
            } else {
                CHECK_AGENT
            };

            return Ok(Some(Problem::new(
                format!("answers {} for {host}", code_of(&response)),
                next,
            )));
        }

        answered.extend(response.answers.iter().map(|record| match &record.data {
            RData::CNAME(alias) => to_text(&alias.0),
            data => data.to_string(),
        }));
    }

    let text = match answered.difference(allowed).next() {
        Some(other) => {
            format!(
                "answers {} for {host}, which belongs to no granted cluster",
                other.escape_debug()
            )
        }
        None if answered.is_empty() => format!("has no address for {host}"),
        None => return Ok(None),
    };

    Ok(Some(Problem::new(text, CHECK_AGENT)))
}
