//! Validates the values that need more than a conversion.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_imports::VipView;
use agent_imports::vip_view::IpFamily;
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::{Gateway, NamedGateway, TrustDomain};
use ipnet::IpNet;

use super::{Ca, OneOrMany, RawGateway, RawWorkload, Source};
use crate::ca::workload_files::{FileWorkload, workload_id};
use crate::ca::{CaSource, SigningCommand};
use crate::config::environment::Environment;
use crate::config::kubernetes::{self, RawControl, RawGatewayPorts};
use crate::config::problems::Problems;
use crate::config::sidecars::{self, RawSidecars};
use crate::config::{KubernetesConfig, SourceConfig};

/// The default certificate lifetime, in seconds.
const DAY: u64 = 24 * 3_600;
/// The minimum certificate lifetime, in seconds. Shorter ones would cause constant renewals.
const MIN_CERTIFICATE_SECONDS: u64 = 120;
/// Maximum number of workloads with certificate files.
const MAX_WORKLOADS: usize = 256;
/// Maximum number of DNS upstreams.
const MAX_UPSTREAMS: usize = 16;

/// Either both files, or a command, or neither.
pub(super) fn ca_source(problems: &mut Problems, ca: Ca) -> CaSource {
    let mut upstream = ca.upstream.into_iter();
    match (ca.cert, ca.key, upstream.next()) {
        (Some(cert), Some(key), None) => return CaSource::Files { cert, key },
        (None, None, None) => {}
        (None, None, Some(program)) => {
            let program = program.into();
            let arguments = upstream.collect();
            return CaSource::Command(SigningCommand { program, arguments });
        }
        (_, _, Some(_)) => problems.add("ca.upstream", "cannot be combined with `cert` and `key`"),
        (Some(_), None, None) | (None, Some(_), None) => {
            problems.add("ca", "give both `cert` and `key`, or neither");
        }
    }

    CaSource::SelfSigned
}

pub(super) fn certificate_lifetime(problems: &mut Problems, seconds: Option<u64>) -> Duration {
    let seconds = seconds.unwrap_or(DAY);
    if !(MIN_CERTIFICATE_SECONDS..=30 * DAY).contains(&seconds) {
        problems.add(
            "ca.leaf_seconds",
            format!(
                "{seconds} is not between {MIN_CERTIFICATE_SECONDS} and {}",
                30 * DAY
            ),
        );
    }

    Duration::from_secs(seconds)
}

pub(super) fn workloads(
    problems: &mut Problems,
    domain: &TrustDomain,
    given: Vec<RawWorkload>,
) -> Vec<FileWorkload> {
    if given.len() > MAX_WORKLOADS {
        problems.add(
            "workloads",
            format!("{} given, at most {MAX_WORKLOADS} are allowed", given.len()),
        );
    }

    let mut workloads: Vec<FileWorkload> = Vec::new();
    for (index, raw) in given.into_iter().enumerate() {
        if workloads
            .iter()
            .any(|other| other.directory == raw.directory)
        {
            problems.add(
                &format!("workloads[{index}].directory"),
                "is used by another workload",
            );
        }

        match workload_id(domain, &raw.namespace, &raw.service_account) {
            Ok(id) => workloads.push(FileWorkload {
                id,
                directory: raw.directory,
            }),
            Err(problem) => problems.add(&format!("workloads[{index}]"), problem),
        }
    }

    workloads
}

pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

pub(super) fn listen(
    problems: &mut Problems,
    key: &str,
    text: Option<&str>,
    port: u16,
) -> Option<SocketAddr> {
    match text {
        None => Some((Ipv4Addr::LOCALHOST, port).into()),
        Some(text) => problems.parse(key, text),
    }
}

pub(super) fn upstreams(problems: &mut Problems, given: &[String]) -> Vec<SocketAddr> {
    if given.len() > MAX_UPSTREAMS {
        problems.add(
            "dns.upstream",
            format!("{} given, at most {MAX_UPSTREAMS} are allowed", given.len()),
        );
    }

    given
        .iter()
        .filter_map(|text| problems.parse("dns.upstream", text))
        .collect()
}

/// The gateways with an address, and those with a host name.
pub(super) fn gateways(
    problems: &mut Problems,
    given: &[RawGateway],
) -> (Vec<Gateway>, Vec<NamedGateway>) {
    if given.len() > MAX_GATEWAYS {
        problems.add(
            "gateways",
            format!("{} given, at most {MAX_GATEWAYS} are allowed", given.len()),
        );
    }

    let mut gateways: Vec<Gateway> = Vec::new();

    let mut named: Vec<NamedGateway> = Vec::new();
    for (index, raw) in given.iter().enumerate() {
        let key = |field: &str| format!("gateways[{index}].{field}");
        let zone = problems.parse_some(&key("zone"), raw.zone.as_deref());
        let weight = raw.weight.unwrap_or(1);

        if !(1..=1_000).contains(&weight) {
            problems.add(
                &key("weight"),
                format!("{weight} is not between 1 and 1000"),
            );
        }

        let Some(zone) = zone else { continue };
        if let Some(host) = named_host(&raw.address) {
            named.push(NamedGateway {
                zone,
                weight,
                ..host
            });
            continue;
        }

        let Some(address) = problems.parse::<SocketAddr>(&key("address"), &raw.address) else {
            continue;
        };

        if address.port() == 0 || address.ip().is_unspecified() {
            problems.add(
                &key("address"),
                format!("{address} is not an address that other clusters can connect to"),
            );
        }

        if gateways.iter().any(|other| other.address == address) {
            problems.add(&key("address"), format!("{address} is listed twice"));
        }

        gateways.push(Gateway {
            address,
            zone,
            weight,
        });
    }

    (gateways, named)
}

/// The host and port of `name:port`; `None` if the host is an address or not a valid name.
fn named_host(text: &str) -> Option<NamedGateway> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };

    let is_name =
        host.trim_end_matches('.').split('.').all(is_label) && host.parse::<IpAddr>().is_err();
    let named = NamedGateway::new(host.parse().ok()?, port.parse().ok()?);
    is_name.then_some(named)
}

/// Requires exactly one source, and rejects tables that it does not support.
pub(super) fn source(
    problems: &mut Problems,
    given: Source,
    (control, ports, sidecars): (
        Option<RawControl>,
        Option<RawGatewayPorts>,
        Option<RawSidecars>,
    ),
    environment: &Environment,
) -> Option<SourceConfig> {
    match (given.files, given.kubernetes) {
        (None, Some(raw)) => {
            if sidecars.is_some() && control.is_none() {
                problems.add(
                    "sidecars",
                    "requires the table [control], because sidecars connect to that listener",
                );
            }

            let sidecars = sidecars.map(|sidecars| sidecars::parse(sidecars, problems));
            let config = kubernetes::parse(raw, control, ports, environment, problems)?;
            let sidecars = match sidecars {
                Some(sidecars) => Some(sidecars?),
                None => None,
            };

            Some(SourceConfig::Kubernetes(Box::new(KubernetesConfig {
                sidecars,
                ..config
            })))
        }
        (Some(files), None) => {
            let given = [
                ("control", control.is_some()),
                ("gateway", ports.is_some()),
                ("sidecars", sidecars.is_some()),
            ];

            for (key, given) in given {
                if given {
                    problems.add(key, "is supported only with [source.kubernetes]");
                }
            }

            Some(SourceConfig::Files(files))
        }
        (None, None) | (Some(_), Some(_)) => {
            problems.add(
                "source",
                "give either `files` or a table [source.kubernetes]",
            );
            None
        }
    }
}

/// The configured families, or those of the pod, or both.
pub(super) fn families(
    problems: &mut Problems,
    given: Option<Vec<IpFamily>>,
    environment: &Environment,
) -> Vec<IpFamily> {
    let both = || vec![IpFamily::IPv4, IpFamily::IPv6];
    let Some(given) = given else {
        let pod = problems
            .take("ip_families", environment.families())
            .unwrap_or_default();
        return if pod.is_empty() { both() } else { pod };
    };

    let mut families: Vec<IpFamily> = Vec::new();
    for family in given {
        if !families.contains(&family) {
            families.push(family);
        }
    }

    families
}

pub(super) fn vip_view(
    problems: &mut Problems,
    blocks: Option<OneOrMany>,
    families: &[IpFamily],
) -> Option<VipView> {
    let texts = match blocks {
        None => Vec::new(),
        Some(OneOrMany::One(text)) => vec![text],
        Some(OneOrMany::Many(texts)) => texts,
    };

    let blocks: Vec<Option<IpNet>> = texts
        .iter()
        .map(|text| problems.parse("vip_view", text))
        .collect();
    let blocks: Vec<IpNet> = blocks.into_iter().collect::<Option<_>>()?;
    problems.take("vip_view", VipView::new(families, &blocks))
}
