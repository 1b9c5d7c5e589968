//! `dns delegation`: the records that the parent zone needs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_dns::authoritative::is_in_zone;
use federation_model::GlobalHost;
use serde::Serialize;

use crate::arguments::NameServerArg;
use crate::failure::{Failure, Kind};
use crate::kubectl::Cluster;
use crate::kubernetes::Service;
use crate::output::{Report, note};

const SERVICE: &str = "isthmus-global-dns";
/// TTL of the records, in seconds. Failover does not change them.
const TTL_SECONDS: u32 = 3_600;

/// The name servers of a zone with their addresses.
#[derive(Debug, Serialize)]
pub(super) struct Delegation {
    zone: GlobalHost,
    name_servers: BTreeMap<GlobalHost, BTreeSet<IpAddr>>,
}

/// What the Service of one cluster says.
struct Published {
    name: GlobalHost,
    addresses: Vec<IpAddr>,
    /// The name servers of all clusters.
    listed: BTreeSet<GlobalHost>,
}

/// Combines the name servers of the arguments with those of the clusters.
pub(super) async fn fetch(
    zone: GlobalHost,
    given: Vec<NameServerArg>,
    contexts: &[String],
    namespace: &str,
) -> Result<Delegation, Failure> {
    let mut name_servers = BTreeMap::<_, BTreeSet<_>>::new();
    for NameServerArg {
        name,
        address,
        port,
    } in given
    {
        if port.is_some_and(|port| port != 53) {
            let cause =
                format!("the name server {name} has a port, but resolvers use only port 53");
            return Err(Failure::new(Kind::Usage, cause).hint("give the address without a port"));
        }

        if is_in_zone(&name, &zone) {
            let cause = format!("the name server {name} is inside the zone {zone}");
            return Err(Failure::new(Kind::Usage, cause).hint("use a name of the parent zone"));
        }

        name_servers.entry(name).or_default().insert(address);
    }

    let mut lists = Vec::new();
    for context in contexts {
        let services = Cluster::open(Some(context), namespace)
            .await?
            .list::<Service>(&["service", SERVICE])
            .await?;

        let service = services.first().ok_or_else(|| {
            Failure::new(
                Kind::NotFound,
                format!("{context} has no Service {namespace}/{SERVICE}"),
            )
            .hint(
                "set the chart values globalDns.enabled, globalDns.zone and globalDns.nameServers",
            )
        })?;

        let Published {
            name,
            addresses,
            listed,
        } = read_service(service, &zone, context)?;

        name_servers.entry(name).or_default().extend(addresses);
        lists.push((context, listed));
    }

    for (context, listed) in lists
        .iter()
        .filter(|(_, listed)| !listed.iter().eq(name_servers.keys()))
    {
        let listed = Vec::from_iter(listed.iter().map(GlobalHost::as_str)).join(", ");
        note(format_args!(
            "warning: {context} lists other name servers than these records: {listed}; pass --context for each cluster, and set the same globalDns.nameServers in all"
        ));
    }

    Ok(Delegation { zone, name_servers })
}

fn read_service(service: &Service, zone: &GlobalHost, context: &str) -> Result<Published, Failure> {
    let fail = |cause: String, hint: &str| Failure::new(Kind::Refused, cause).hint(hint);
    let served = service.annotation("isthmus.dev/zone");
    if served.parse().ok().as_ref() != Some(zone) {
        let cause = format!("{context} serves the zone \"{served}\", not {zone}");
        return Err(fail(
            cause,
            "use that zone, or change the chart value globalDns.zone",
        ));
    }

    let names = service.annotation("isthmus.dev/name-servers").split(',');
    let listed: BTreeSet<GlobalHost> = names.filter_map(|name| name.trim().parse().ok()).collect();
    let name = service
        .annotation("isthmus.dev/name-server")
        .parse()
        .ok()
        .or_else(|| named_after(&listed, context));

    let name = name.ok_or_else(|| {
        let cause = format!("the name of the name server in {context} is unknown");
        fail(
            cause,
            "set the chart value globalDns.nameServer, or use --name-server NAME=ADDRESS",
        )
    })?;

    let balancers = service.balancer_addresses();
    let mut addresses: Vec<IpAddr> = balancers
        .iter()
        .filter_map(|it| it.ip.parse().ok())
        .collect();

    if addresses.is_empty() {
        addresses.extend(
            service
                .spec
                .external_ips
                .iter()
                .filter_map(|it| it.parse::<IpAddr>().ok()),
        );
    }

    if addresses.is_empty() {
        // The target of an NS record must not be an alias (RFC 2181, section 10.3).
        let cause = format!("the Service {SERVICE} in {context} has no external IP address");
        let hint = "wait for its load balancer. If that has only a host name, give it fixed addresses, and use --name-server NAME=ADDRESS";
        return Err(fail(cause, hint));
    }

    Ok(Published {
        name,
        addresses,
        listed,
    })
}

/// The only name whose first label is `context`, or ends with `-` and `context`.
fn named_after(names: &BTreeSet<GlobalHost>, context: &str) -> Option<GlobalHost> {
    let mut matching = names.iter().filter(|name| {
        let start = name
            .as_str()
            .split('.')
            .next()
            .and_then(|label| label.strip_suffix(context));
        start.is_some_and(|start| start.is_empty() || start.ends_with('-'))
    });

    match (matching.next(), matching.next()) {
        (Some(name), None) => Some(name.clone()),
        _ => None,
    }
}

impl Report for Delegation {
    fn to_text(&self) -> String {
        let Self { zone, name_servers } = self;
        let width = name_servers
            .keys()
            .chain([zone])
            .map(|name| name.as_str().len() + 1)
            .max()
            .unwrap_or(0);

        let record = |owner: &GlobalHost, kind: &str, data: String| {
            format!(
                "{:<width$} {TTL_SECONDS} IN {kind:<4} {data}\n",
                format!("{owner}.")
            )
        };

        let mut text = format!(
            "; Add these records to the parent zone, and then run: isthmus dns check {zone}\n"
        );

        text.extend(
            name_servers
                .keys()
                .map(|name| record(zone, "NS", format!("{name}."))),
        );

        for (name, addresses) in name_servers {
            text.extend(addresses.iter().map(|it| {
                record(
                    name,
                    if it.is_ipv4() { "A" } else { "AAAA" },
                    it.to_string(),
                )
            }));
        }

        text
    }
}
