//! Validation of `host:port` addresses.

/// Maximum length of `host:port`, in bytes.
pub const MAX_HOST_PORT: usize = 261;

/// Whether `text` is `host:port` with a non-zero port. The host is a name, an IPv4 address, or an
/// IPv6 address in brackets. Names are resolved when connecting.
#[must_use]
pub fn is_host_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let is_allowed = |c: char| c.is_ascii_graphic() && !matches!(c, '/' | '@');
    !host.is_empty()
        && text.len() <= MAX_HOST_PORT
        && host.chars().all(is_allowed)
        && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// The host, without brackets, and the port.
pub(super) fn split_host_port(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_and_port_is_valid() {
        for good in [
            "a:1",
            "127.0.0.1:7400",
            "[::1]:7400",
            "server-0.isthmus.svc:7400",
        ] {
            assert!(is_host_port(good), "{good}");
        }

        let long = format!("{}:1", "a".repeat(300));
        for wrong in [
            "",
            "a",
            "a:",
            ":1",
            "a:0",
            "a:65536",
            "http://a:1",
            "a b:1",
            &long,
        ] {
            assert!(!is_host_port(wrong), "{wrong}");
        }

        assert_eq!(split_host_port("[::1]:7400"), Some(("::1", 7400)));
    }
}
