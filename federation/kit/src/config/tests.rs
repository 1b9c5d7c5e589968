use serde::Deserialize;

use super::*;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(dead_code, reason = "only parsing is tested")]
struct Sample {
    id: u64,
    listen: std::net::SocketAddr,
    ca: Option<Ca>,
    #[serde(default)]
    members: Vec<Ca>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(dead_code, reason = "only parsing is tested")]
struct Ca {
    cert: String,
}

fn problem(text: &str) -> String {
    parse::<Sample>(Path::new("server.toml"), text)
        .unwrap_err()
        .to_string()
}

#[test]
fn error_names_key_of_wrong_type() {
    assert_eq!(
        problem("id = \"one\"\nlisten = \"127.0.0.1:1\"\n"),
        "server.toml:1:6: `id`: invalid type: string \"one\", expected u64"
    );
}

#[test]
fn error_names_key_of_invalid_value() {
    assert_eq!(
        problem("id = 1\nlisten = \"nowhere\"\n"),
        "server.toml:2:10: `listen`: invalid socket address syntax"
    );
}

#[test]
fn error_names_path_of_unknown_key() {
    let message =
        problem("id = 1\nlisten = \"127.0.0.1:1\"\n\n[ca]\ncert = \"x\"\n  kee = \"y\"\n");
    assert_eq!(
        message,
        "server.toml:6:3: `ca.kee`: unknown field `kee`, expected `cert`"
    );
}

#[test]
fn error_names_line_in_array_of_tables() {
    let message = problem(
        "id = 1\nlisten = \"127.0.0.1:1\"\n[[members]]\ncert = \"x\"\n[[members]] # two\ncert = 2\n",
    );
    assert!(
        message.starts_with("server.toml:6:8: `members.cert`: invalid type"),
        "{message}"
    );
}

#[test]
fn error_names_missing_key() {
    let message = problem("id = 1\n");
    assert!(message.contains("missing field `listen`"), "{message}");
}

#[test]
fn error_names_position_of_invalid_toml() {
    let message = problem("id = 1\nlisten = \n");
    assert!(message.starts_with("server.toml:2:"), "{message}");
    assert_eq!(message.lines().count(), 1, "{message}");
}

#[test]
fn rule_violation_names_key() {
    let error = ConfigError::invalid(Path::new("a.toml"), "vips.v4", "overlaps `vip_view`");
    assert_eq!(error.to_string(), "a.toml: `vips.v4`: overlaps `vip_view`");
}

#[test]
fn error_names_missing_file() {
    let error = load::<Sample>(Path::new("/nonexistent/server.toml")).unwrap_err();
    let chain = crate::exit::chain(&error).to_string();
    assert!(
        chain.contains("cannot read /nonexistent/server.toml"),
        "{chain}"
    );
}
