//! Server names for calls through a gateway, in Istio's format:
//! `outbound_.<port>_.<subset>_.<service>.<namespace>.svc.clusterset.local`. Istio's own clients use `svc.cluster.local`,
//! which means the same service.

use std::num::NonZeroU16;

use agent_data_plane::{ClusterTag, SNI_PREFIX, ServicePortId};
use federation_model::ids::ServiceId;

use crate::refusal::RefusalReason;

/// Accepted domains.
const SUFFIXES: [&str; 2] = [".svc.clusterset.local", ".svc.cluster.local"];

/// Parses a server name, ignoring case (RFC 4343). Returns the subset too, in lower case; it is
/// empty if none is named. A [`ClusterTag`] is skipped.
///
/// # Errors
/// With [`RefusalReason::InvalidName`].
pub fn parse(server_name: &str) -> Result<(ServicePortId, String), RefusalReason> {
    // Envoy reads no server name from such a ClientHello, and a sidecar would take the connection
    // for plaintext.
    if server_name.len() > 255 || server_name.contains('\0') {
        return Err(RefusalReason::InvalidName);
    }

    let lower = server_name.to_ascii_lowercase();
    let (target, subset) = split(&lower).ok_or(RefusalReason::InvalidName)?;
    Ok((target, subset.to_owned()))
}

/// Parses the host and the port of a service, ignoring case.
///
/// # Errors
/// With [`RefusalReason::InvalidName`].
pub fn parse_host(host: &str, port: &str) -> Result<ServicePortId, RefusalReason> {
    service_port(&host.to_ascii_lowercase(), port).ok_or(RefusalReason::InvalidName)
}

fn split(name: &str) -> Option<(ServicePortId, &str)> {
    let (port, rest) = name.strip_prefix(SNI_PREFIX)?.split_once("_.")?;
    let (subset, host) = rest.split_once("_.")?;
    Some((service_port(host, port)?, ClusterTag::strip(subset).1))
}

fn service_port(host: &str, port: &str) -> Option<ServicePortId> {
    let owner = SUFFIXES
        .iter()
        .find_map(|suffix| host.strip_suffix(suffix))?;
    let (service, namespace) = owner.split_once('.')?;
    let service = ServiceId {
        namespace: namespace.parse().ok()?,
        name: service.parse().ok()?,
    };

    Some(ServicePortId {
        service,
        port: port_number(port)?,
    })
}

/// A decimal number without sign and leading zeros, so that each port has one representation.
fn port_number(text: &str) -> Option<NonZeroU16> {
    let canonical = text.starts_with(|c: char| ('1'..='9').contains(&c));
    if canonical { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateway_server_names_are_parsed() {
        let subset = |name: &str, subset: &str| {
            let port = NonZeroU16::new(8080).unwrap();
            (
                ServicePortId {
                    service: name.parse().unwrap(),
                    port,
                },
                subset.to_owned(),
            )
        };

        let service = |name: &str| subset(name, "");
        let long = format!(
            "outbound_.80_._.{}.demo.svc.clusterset.local",
            "a".repeat(300)
        );
        type Parsed = Result<(ServicePortId, String), RefusalReason>;

        let cases: [(&str, Parsed); 23] = [
            (
                "outbound_.8080_.c_0123456789ab.v2_.echo.demo.svc.clusterset.local",
                Ok(subset("demo/echo", "v2")),
            ),
            (
                "outbound_.8080_._.echo.demo.svc.clusterset.local",
                Ok(service("demo/echo")),
            ),
            (
                "outbound_.8080_._.echo.demo.svc.cluster.local",
                Ok(service("demo/echo")),
            ),
            (
                "OUTBOUND_.8080_._.Echo.Demo.svc.ClusterSet.local",
                Ok(service("demo/echo")),
            ),
            (
                "outbound_.8080_.V2_.echo.demo.svc.clusterset.local",
                Ok(subset("demo/echo", "v2")),
            ),
            (
                "outbound_.0_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.08080_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.+8080_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.65536_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_._._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.http_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._.echo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._.a.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._.echo.demo.svc.clusterset.local.",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._.echo.demo.svc.example.com",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._..svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound_.8080_._.-x.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "inbound_.8080_._.echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "outbound|8080||echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            (
                "echo.demo.svc.clusterset.local",
                Err(RefusalReason::InvalidName),
            ),
            ("outbound_.8080_.", Err(RefusalReason::InvalidName)),
            ("", Err(RefusalReason::InvalidName)),
            (&long, Err(RefusalReason::InvalidName)),
        ];

        for (name, expected) in cases {
            assert_eq!(parse(name), expected, "{name}");
        }
    }

    #[test]
    fn server_name_of_the_model_is_parsed() {
        let target = ServicePortId {
            service: "a-b/c-d".parse().unwrap(),
            port: NonZeroU16::MAX,
        };
        assert_eq!(
            parse(&target.subset_sni("v2")),
            Ok((target.clone(), "v2".to_owned()))
        );
        assert_eq!(parse(&target.sni()), Ok((target, String::new())));
    }
}
