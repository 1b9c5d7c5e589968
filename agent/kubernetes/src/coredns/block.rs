//! The stub zone in the Corefile.

use std::net::IpAddr;

/// The zone of multi-cluster Services (KEP-1645).
pub(super) const ZONE: &str = "clusterset.local";

/// The listeners of a server block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    pub port: u16,
    /// The arguments of the plugin `bind`; empty without that plugin.
    pub bind: String,
}

/// The stub zone. `dns` is the address of the Service for the agent's DNS. `listen` must be that of
/// the other server blocks. Lines end with `\n`.
///
/// - `serve_stale 1h verify`: after the TTL of an answer the agent is asked first. If it does not
///   respond, the old answer is used for up to an hour, so that names resolve while the agent
///   restarts.
/// - `denial ... 1 0`: negative answers are cached for at most a second, and not at all if their
///   TTL is 0. Caching them is not disabled: some resolvers (musl) fail the whole lookup without a
///   negative answer for AAAA.
/// - `servfail 0s`: failures are not cached, so that an agent that becomes ready is asked at once.
///
/// CoreDNS supports these options since 1.10.1 (Kubernetes 1.28). It does not start with unknown
/// options.
///
/// The agent recognizes a block without markers by this content. After a change, it must still
/// recognize the old one.
#[must_use]
pub fn stub_zone(dns: IpAddr, listen: &Listen) -> String {
    let Listen { port, bind } = listen;
    let bind = if bind.is_empty() {
        String::new()
    } else {
        format!("    bind {bind}\n")
    };

    let upstream = upstream(dns);

    format!(
        "{ZONE}:{port} {{
{bind}    errors
    cache 30 {{
        success 9984 30
        denial 9984 1 0
        serve_stale 1h verify
        servfail 0s
    }}
    forward . {upstream}
}}
"
    )
}

/// The argument of the plugin `forward` for `dns`.
pub(super) fn upstream(dns: IpAddr) -> String {
    match dns {
        IpAddr::V4(dns) => dns.to_string(),
        IpAddr::V6(dns) => format!("[{dns}]:53"),
    }
}
