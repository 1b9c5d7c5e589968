//! Parsers of argument values.

use agent_translate::routing::service_entries::host_id;
use federation_client::servers::is_host_port;
use federation_model::ServiceId;

/// What may follow `name.namespace` in a DNS name.
const SUFFIXES: [&str; 3] = [".svc.clusterset.local", ".svc.cluster.local", ".svc"];

/// Parses `name.namespace`, `namespace/name` or a DNS name, in any letter case, with or without the
/// final dot.
pub(crate) fn parse_service(text: &str) -> Result<ServiceId, String> {
    let text = text.trim().to_ascii_lowercase();
    if text.contains('/') {
        return text.parse().map_err(|error| format!("{error}"));
    }

    let host = text.strip_suffix('.').unwrap_or(&text);
    let short = SUFFIXES
        .iter()
        .find_map(|suffix| host.strip_suffix(suffix))
        .unwrap_or(host);
    let Some((name, namespace)) = short.split_once('.') else {
        return Err("the namespace is missing; use echo.demo or demo/echo".to_owned());
    };

    let namespace = namespace.parse().map_err(|error| format!("{error}"))?;
    let name = name.parse().map_err(|error| format!("{error}"))?;
    Ok(ServiceId { namespace, name })
}

/// Parses the same, and hosts outside of the clusterset such as `api.example.com`.
pub(super) fn parse_service_or_host(text: &str) -> Result<ServiceId, String> {
    parse_service(text).or_else(|error| host_id(text.trim()).ok_or(error))
}

/// Parses `namespace/name` of an object whose name can have dots.
pub(super) fn parse_key(text: &str) -> Result<String, String> {
    let is_valid = |part: &str| part.split('.').all(|label| parse_dns_label(label).is_ok());
    let is_key = text
        .split_once('/')
        .is_some_and(|(namespace, name)| is_valid(namespace) && is_valid(name));
    is_key
        .then(|| text.to_owned())
        .ok_or_else(|| "use NAMESPACE/NAME, for example shop/edge".to_owned())
}

/// Parses the name of a namespace or Secret (RFC 1123 label).
pub(super) fn parse_dns_label(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let valid = (1..=63).contains(&text.len())
        && text.chars().all(allowed)
        && !text.starts_with('-')
        && !text.ends_with('-');

    valid.then(|| text.to_owned()).ok_or_else(|| {
        "use at most 63 lower-case letters, digits and dashes, with no dash at either end"
            .to_owned()
    })
}

/// Parses a duration like `90s`, `30m`, `12h` or `7d` into seconds: at least 1 second, at most 7
/// days.
pub(super) fn parse_seconds(text: &str) -> Result<u64, String> {
    const MAX: u64 = 7 * 24 * 3600;

    let unit = text.chars().next_back().unwrap_or_default();
    let unit_seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 24 * 3600,
        _ => return Err("use a number with the unit s, m, h or d, for example 30m".to_owned()),
    };

    let number: u64 = text
        .strip_suffix(unit)
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| {
            "use a whole number with the unit s, m, h or d, for example 30m".to_owned()
        })?;

    match number.checked_mul(unit_seconds) {
        Some(0) => Err("the duration must be at least 1s".to_owned()),
        Some(seconds) if seconds <= MAX => Ok(seconds),
        _ => Err("the duration must be at most 7d".to_owned()),
    }
}

/// Parses a percentage like `1%` or `0.5%` into thousandths: 1 to 999.
pub(super) fn parse_thousandths(text: &str) -> Result<u32, String> {
    let parse = |number: &str| {
        let (whole, tenths) = number.split_once('.').unwrap_or((number, "0"));
        let digits = format!("{whole}{tenths}");
        if tenths.len() == 1 && digits.bytes().all(|byte| byte.is_ascii_digit()) {
            digits.parse().ok()
        } else {
            None
        }
    };

    let thousandths = text.strip_suffix('%').map(str::trim_end).and_then(parse);
    thousandths
        .filter(|thousandths| (1..1_000).contains(thousandths))
        .ok_or_else(|| "use a percentage from 0.1% to 99.9%, for example 1%".to_owned())
}

/// Checks that a value is `HOST:PORT`.
pub(super) fn parse_host_port(text: &str) -> Result<String, String> {
    is_host_port(text)
        .then(|| text.to_owned())
        .ok_or_else(|| "use HOST:PORT, for example s4.example:7400".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_name_has_several_spellings() {
        for text in [
            "echo.demo",
            "demo/echo",
            "Demo/Echo",
            "ECHO.demo",
            "echo.demo.svc",
            "echo.demo.svc.cluster.local",
            "echo.demo.svc.clusterset.local",
            "echo.demo.svc.clusterset.local.",
        ] {
            let service = parse_service(text).unwrap();
            assert_eq!(
                (service.namespace.as_str(), service.name.as_str()),
                ("demo", "echo"),
                "{text}"
            );
        }

        for text in [
            "",
            "echo",
            "/",
            "demo/",
            "/echo",
            "a.b.c",
            "http://echo.demo/",
        ] {
            assert!(parse_service(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn dns_labels_follow_rfc_1123() {
        for valid in ["a", "isthmus-join", "0", &"a".repeat(63)] {
            assert_eq!(parse_dns_label(valid).as_deref(), Ok(valid));
        }
        for invalid in ["", "-a", "a-", "A", "a.b", "a\nb", "a: b", &"a".repeat(64)] {
            assert!(parse_dns_label(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn percentages_need_their_sign_and_have_bounds() {
        for (text, thousandths) in [
            ("1%", 10),
            ("0.1%", 1),
            (".5%", 5),
            ("12.5 %", 125),
            ("99.9%", 999),
        ] {
            assert_eq!(parse_thousandths(text), Ok(thousandths), "{text:?}");
        }

        for text in [
            "",
            "%",
            "1",
            "0.01",
            "0%",
            "0.05%",
            "1.%",
            "100%",
            "-1%",
            "+1%",
            "99999999999%",
        ] {
            assert!(parse_thousandths(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn durations_need_a_unit_and_have_bounds() {
        let cases = [
            ("90s", Some(90)),
            ("30m", Some(1_800)),
            ("12h", Some(43_200)),
            ("7d", Some(604_800)),
            ("8d", None),
            ("0s", None),
            ("10", None),
            ("", None),
            ("-1h", None),
            ("1.5h", None),
            ("99999999999999999999d", None),
            ("18446744073709551615d", None),
        ];

        for (text, seconds) in cases {
            assert_eq!(parse_seconds(text).ok(), seconds, "{text:?}");
        }
    }
}
