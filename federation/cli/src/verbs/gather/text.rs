//! Removes secrets from text. Pure. Logs and messages have no fixed fields, so patterns decide
//! there. In doubt, it removes too much.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use super::kept;

pub(super) const REDACTED: &str = "REDACTED";

/// The first group of each pattern stays.
static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let patterns = [
        r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)",
        r"()isthmus1\.[a-z0-9-]+\.[\w.-]+",
        r"()eyJ[\w-]+\.[\w-]+\.[\w-]*",
        r"(?i)((?:bearer|basic) +)[\w.~+/=-]{8,}",
        r"(://)[^/\s]+@",
        // The password in the URL of a proxy can have any character, and the scheme is optional.
        r"(://)[^/\s:]+:\S*@",
        r"(?i)(https?_?proxy\W+)\S+@",
        r#"(https?://[^\s"?]+\?)[^\s"]+"#,
        r#"(?i)((?:password|passwd|secret|token|api[_-]?key|credentials?)\\?"?(?:=|\s*=\s*|:)\\?"?)[^\s"\\,&]+"#,
    ];

    patterns
        .iter()
        .filter_map(|pattern| Regex::new(pattern).ok())
        .collect()
});

/// Text in quotes, and all text from a brace or a line break on, where Envoy prints the
/// configuration that it rejects.
static QUOTED: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(?s)"(?:[^"\\]|\\.)*"?|`[^`]*`?|\B'[^']*'?|[{\n].*"#).ok());

/// Removes what looks like a credential.
pub(super) fn without_credentials(text: &str) -> String {
    PATTERNS.iter().fold(text.to_owned(), |text, pattern| {
        pattern
            .replace_all(&text, format!("${{1}}{REDACTED}"))
            .into_owned()
    })
}

/// An error message can quote any value of a resource.
pub(super) fn message(text: &str) -> String {
    let text = without_credentials(text);
    QUOTED
        .as_ref()
        .map_or_else(
            || REDACTED.into(),
            |quoted| quoted.replace_all(&text, REDACTED),
        )
        .into_owned()
}

/// The fields of a line in JSON are messages.
pub(super) fn log(text: &str) -> String {
    fn redact(value: &mut Value) {
        match value {
            Value::String(text) => *text = message(text),
            Value::Array(items) => items.iter_mut().for_each(redact),
            Value::Object(fields) => fields.values_mut().for_each(redact),
            _ => {}
        }
    }

    let line = |line: &str| match serde_json::from_str(line) {
        Ok(mut record @ Value::Object(_)) => {
            redact(&mut record);
            record.to_string()
        }
        _ => line.to_owned(),
    };

    // A private key has several lines.
    without_credentials(&text.split('\n').map(line).collect::<Vec<_>>().join("\n"))
}

pub(super) fn metrics(text: &str) -> String {
    let lines = text.split_inclusive('\n');
    without_credentials(
        &lines
            .filter(|line| kept::METRICS.iter().any(|start| line.starts_with(start)))
            .collect::<String>(),
    )
}

/// A file in TOML, or a Corefile. Sections, zones, numbers and the names of all settings stay.
pub(super) fn configuration(text: &str) -> String {
    let line = |line: &str| {
        let mut words = line.split_whitespace().filter(|word| *word != "=");
        let Some(first) = words.next() else {
            return "\n".to_owned();
        };

        let is_plain =
            |word: &str| matches!(word, "{" | "true" | "false") || word.parse::<u32>().is_ok();
        if kept::has(kept::SETTINGS, first) || words.all(is_plain) {
            return format!("{line}\n");
        }

        format!(
            "{}{first} {REDACTED}\n",
            line.strip_suffix(line.trim_start()).unwrap_or_default()
        )
    };

    let is_comment = |line: &&str| line.trim_start().starts_with('#');
    without_credentials(text)
        .lines()
        .filter(|line| !is_comment(line))
        .map(line)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_logs_are_removed() {
        for line in [
            "-----BEGIN EC PRIVATE KEY-----\nPLANTED\n-----END EC PRIVATE KEY-----",
            "-----BEGIN PRIVATE KEY-----\nPLANTED and cut off",
            "joining with isthmus1.east.PLANTED.00ff",
            "got eyJhbGci.eyJPLANTED.PLANTED",
            "authorization: Bearer PLANTED-1",
            "fetching https://user:PLANTED@example.com/keys",
            "proxy http://user:a@PLANTED@proxy.example:3128",
            "proxy http://user:a/PLANTED@proxy.example:3128",
            "https_proxy=user:PLANTED@proxy.example:3128",
            "Proxy-Authorization: Basic PLANTED==",
            "fetching https://example.com/keys?sig=PLANTED",
            r#"level=warn {\"password\":\"PLANTED\"} api_key = "PLANTED" --token=PLANTED"#,
        ] {
            assert!(!log(line).contains("PLANTED"), "{}", log(line));
        }

        let harmless =
            "cannot read the token: spiffe://east.lab/ns/a/sa/b, token_file = \"/etc/token\"";
        assert_eq!(log(harmless), harmless);
    }

    #[test]
    fn messages_lose_what_they_quote() {
        for (text, expected) in [
            (
                r#"the pod's header "PLANTED \" PLANTED" is invalid"#,
                "the pod's header REDACTED is invalid",
            ),
            (
                "unknown variant `PLANTED` near 'PLANTED'",
                "unknown variant REDACTED near REDACTED",
            ),
            (
                "rejected: filter { inline_code: PLANTED }",
                "rejected: filter REDACTED",
            ),
            ("cut off at \"PLANTED", "cut off at REDACTED"),
        ] {
            assert_eq!(message(text), expected);
            assert!(
                !log(&serde_json::json!({"fields": {"error": text}}).to_string())
                    .contains("PLANTED")
            );
        }
    }

    #[test]
    fn metrics_page_keeps_only_known_series() {
        assert_eq!(
            metrics("# TYPE isthmus_up gauge\nisthmus_up 1\n<html>PLANTED\n"),
            "# TYPE isthmus_up gauge\nisthmus_up 1\n"
        );
    }
}
