//! Finds out whether other DNS servers forward names under `clusterset.local` to an agent.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::Query;
use hickory_proto::rr::{RData, Record, RecordType};

use super::forward::Forwarder;
use super::record;

/// Timeout of the query.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the servers for the SOA record of the zone, and compares it with the agent's own.
pub async fn is_zone_forwarded(servers: &[IpAddr]) -> bool {
    let servers: Vec<SocketAddr> = servers.iter().map(|server| (*server, 53).into()).collect();
    let own = record::soa(record::TTL_SECONDS);
    let Ok(resolver) = Forwarder::new(&servers, TIMEOUT) else {
        return false;
    };

    let (_, sections) = resolver
        .resolve(&Query::query(own.name.clone(), RecordType::SOA))
        .await;

    sections
        .answers
        .iter()
        .chain(&sections.authorities)
        .any(|found| is_same_soa(found, &own))
}

fn is_same_soa(one: &Record, other: &Record) -> bool {
    match (&one.data, &other.data) {
        (RData::SOA(one), RData::SOA(other)) => {
            one.mname == other.mname && one.serial == other.serial
        }
        _ => false,
    }
}

/// The name servers in the text of a `resolv.conf`.
pub fn name_servers(resolv_conf: &str) -> Vec<IpAddr> {
    let server = |line: &str| line.trim().strip_prefix("nameserver")?.trim().parse().ok();
    resolv_conf.lines().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_are_read_from_resolv_conf() {
        let text = "search a.b\nnameserver 10.96.0.10\n # nameserver 1.1.1.1\nnameserver fd00::10 \noptions ndots:5\n";
        let expected: Vec<IpAddr> = ["10.96.0.10", "fd00::10"]
            .map(|text| text.parse().unwrap())
            .into();
        assert_eq!(name_servers(text), expected);
    }
}
