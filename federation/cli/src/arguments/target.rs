//! The service that `explain` is about, as a name or as a pasted URL.

use federation_model::{Namespace, ServiceId};

use super::values::parse_service_or_host;
use crate::failure::{Failure, Kind};

/// The arguments that name a service.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct TargetArgs {
    /// Service: echo.demo, demo/echo, echo.demo.svc.clusterset.local or a URL.
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Namespace of the service, if its name has none.
    #[arg(short, long, value_name = "NAMESPACE")]
    pub namespace: Option<Namespace>,
    /// Port of the service. Default: that of a URL, else all ports.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
}

/// What a client connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// A service, or an external host.
    pub service: ServiceId,
    pub port: Option<u16>,
    /// The path and query of a URL.
    pub path: Option<String>,
    /// Whether the name is in the domain of one cluster, and not in `clusterset.local`.
    pub is_cluster_local: bool,
}

impl TargetArgs {
    /// Fails if the text is neither a name nor a URL.
    pub fn parse(&self) -> Result<Target, Failure> {
        let invalid = |cause: String| {
            Failure::new(
                Kind::Usage,
                format!("invalid service {:?}: {cause}", self.service),
            )
        };

        let Address { host, port, path } = Address::parse(self.service.trim()).map_err(invalid)?;
        let name = match &self.namespace {
            Some(namespace) if !host.contains(['.', '/']) => format!("{namespace}/{host}"),
            _ => host.to_ascii_lowercase(),
        };

        if let Some(corrected) = add_missing_svc(&name) {
            let cause = format!("{name} does not resolve, because it lacks the label svc");
            return Err(Failure::new(Kind::NotFound, cause).hint(format!("use {corrected}")));
        }

        let service = parse_service_or_host(&name).map_err(invalid)?;
        if let Some(namespace) = self
            .namespace
            .as_ref()
            .filter(|it| **it != service.namespace)
        {
            return Err(invalid(format!("it is not in the namespace {namespace}")));
        }

        // In a URL, a short name is completed by the search domains of the client's pod.
        let name = name.trim_end_matches('.');
        let is_short_url = self.service.contains("://") && name.matches('.').count() <= 1;
        let has_local_domain = name.ends_with(".svc.cluster.local") || name.ends_with(".svc");

        Ok(Target {
            service,
            port: self.port.or(port),
            path: path.map(str::to_owned),
            is_cluster_local: has_local_domain || is_short_url,
        })
    }
}

/// The full name for `name.namespace.clusterset.local` or `name.namespace.cluster.local`.
fn add_missing_svc(host: &str) -> Option<String> {
    let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
    match labels.as_slice() {
        [
            name,
            namespace,
            domain @ ("clusterset" | "cluster"),
            "local",
        ] if *namespace != "svc" => Some(format!("{name}.{namespace}.svc.{domain}.local")),
        _ => None,
    }
}

/// The parts of `scheme://user@host:port/path`, or of `namespace/name:port`.
struct Address<'a> {
    host: &'a str,
    port: Option<u16>,
    path: Option<&'a str>,
}

impl<'a> Address<'a> {
    fn parse(text: &'a str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let first_part = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let is_url = !scheme.is_empty() || first_part.contains(['.', ':']);
        let (authority, path) = if is_url {
            rest.split_at(first_part.len())
        } else {
            (rest, "")
        };

        let host_port = authority.rsplit_once('@').map_or(authority, |(_, it)| it);
        let (host, port) = match host_port.rsplit_once(':') {
            Some((host, port)) => {
                let port = port
                    .parse()
                    .map_err(|_| format!("{port:?} is not a port"))?;
                (host, Some(port))
            }
            None if scheme.eq_ignore_ascii_case("http") => (host_port, Some(80)),
            None if scheme.eq_ignore_ascii_case("https") => (host_port, Some(443)),
            None => (host_port, None),
        };

        let path = path.split('#').next().filter(|path| path.starts_with('/'));
        Ok(Self { host, port, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(service: &str, namespace: Option<&str>) -> Result<Target, Failure> {
        let namespace = namespace.map(|name| name.parse().unwrap());
        TargetArgs {
            service: service.to_owned(),
            namespace,
            port: None,
        }
        .parse()
    }

    #[test]
    fn names_and_urls_give_the_same_service() {
        #[rustfmt::skip]
        let cases = [
            ("demo/echo", None, None, false),
            ("demo/echo:8080", Some(8080), None, false),
            ("Echo.demo.svc.cluster.local.", None, None, true),
            ("echo.demo:8080/a", Some(8080), Some("/a"), false),
            ("http://echo.demo.svc.clusterset.local", Some(80), None, false),
            ("https://echo.demo.svc/Cart?id=1#top", Some(443), Some("/Cart?id=1"), true),
            ("postgres://app:secret@echo.demo:5432/shop", Some(5432), Some("/shop"), true),
        ];

        for (text, port, path, is_cluster_local) in cases {
            let service = "demo/echo".parse().unwrap();
            let path = path.map(str::to_owned);
            assert_eq!(
                parse(text, None),
                Ok(Target {
                    service,
                    port,
                    path,
                    is_cluster_local
                })
            );
        }
    }

    #[test]
    fn name_without_svc_is_corrected() {
        let failure = parse("http://echo.demo.clusterset.local/a", None).unwrap_err();
        assert_eq!(
            failure.next_step(),
            Some("use echo.demo.svc.clusterset.local")
        );
    }

    #[test]
    fn namespace_completes_a_short_name_only() {
        assert_eq!(parse("echo", Some("demo")), parse("demo/echo", None));
        assert_eq!(
            parse("http://echo:80", Some("demo")),
            parse("http://echo.demo", None)
        );
        assert!(parse("echo", None).is_err());
        assert!(parse("shop/echo", Some("demo")).is_err());
        assert!(parse("echo.demo:http", None).is_err());
    }
}
