//! Reads and validates the file. It has the keys of the chart value `server.declared`.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::Path;

use federation_api::federation as wire;
use federation_kit::files::{FileError, read_bounded};
use federation_model::cluster_grant::NamespacePattern;
use federation_model::declaration::{Declaration, DeclaredMember};
use federation_model::global_host::HostGrant;
use federation_model::{ClusterId, GlobalHost, Region, TokenHash, TrustDomain, UserRole};
use federation_trust::pem::decode_text;
use serde::Deserialize;

use crate::services::may_own;

/// The declaration must fit into a log entry and into the signed operator state.
const MAX_FILE_BYTES: u64 = 256 * 1024;

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidDeclaration {
    #[error(transparent)]
    Unreadable(#[from] FileError),
    #[error("the file is invalid: {0}")]
    Syntax(String),
    #[error("the entry of {cluster} is invalid: {problem}")]
    Entry { cluster: ClusterId, problem: String },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    generation: NonZeroU64,
    /// An entry without fields can be null.
    clusters: BTreeMap<ClusterId, Option<Entry>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Entry {
    credential_sha256: Option<String>,
    replace: Option<bool>,
    removed: bool,
    force: bool,
    namespaces: Option<BTreeSet<NamespacePattern>>,
    region: Option<Region>,
    trust_domain: Option<TrustDomain>,
    logins: Option<UserRole>,
    hosts: BTreeMap<GlobalHost, HostEntry>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct HostEntry {
    priority: u32,
    weight: Option<u32>,
}

/// `None` if the file does not exist.
pub(super) fn read(
    path: &Path,
    clusterset: &TrustDomain,
) -> Result<Option<Declaration>, InvalidDeclaration> {
    if !path.exists() {
        return Ok(None);
    }

    let bytes = read_bounded(path, MAX_FILE_BYTES)?;
    let text = decode_text(&bytes);
    let text = text.ok_or_else(|| InvalidDeclaration::Syntax("it is not text".to_owned()))?;
    parse(&text, clusterset).map(Some)
}

fn parse(text: &str, clusterset: &TrustDomain) -> Result<Declaration, InvalidDeclaration> {
    let file: File = serde_saphyr::from_str(text)
        .map_err(|error| InvalidDeclaration::Syntax(error.without_snippet().to_string()))?;

    let mut members = BTreeMap::new();
    for (cluster, entry) in file.clusters {
        let member = convert(&cluster, entry.unwrap_or_default(), clusterset)
            .and_then(|member| check_unique(member, &members));

        match member {
            Ok(member) => members.insert(cluster, member),
            Err(problem) => return Err(InvalidDeclaration::Entry { cluster, problem }),
        };
    }

    Ok(Declaration {
        clusterset: clusterset.clone(),
        generation: file.generation.get(),
        members,
    })
}

fn convert(
    cluster: &ClusterId,
    entry: Entry,
    clusterset: &TrustDomain,
) -> Result<DeclaredMember, String> {
    if let Some(domain) = &entry.trust_domain
        && !may_own(cluster, clusterset, domain)
    {
        return Err(format!(
            "the trust domain {domain} is reserved for the clusterset or another cluster"
        ));
    }

    let mut hosts = BTreeMap::new();
    for (host, HostEntry { priority, weight }) in entry.hosts {
        if host.covers_top_level_domain() {
            return Err(format!("{host} covers a whole top-level domain"));
        }

        let grant = HostGrant::try_from(wire::HostGrant { priority, weight });
        let grant = grant.map_err(|error| format!("{host}: {error}"))?;
        hosts.insert(host, grant);
    }

    let credential = entry.credential_sha256.as_deref().map(parse_hash);
    Ok(DeclaredMember {
        credential: credential.transpose()?,
        may_replace: entry.replace.unwrap_or(true),
        is_removed: entry.removed,
        is_forced: entry.force,
        namespaces: entry.namespaces,
        region: entry.region,
        trust_domain: entry.trust_domain,
        logins: entry.logins,
        hosts,
    })
}

/// The error does not repeat the text, which may be the credential itself.
fn parse_hash(text: &str) -> Result<TokenHash, String> {
    let mut hash = TokenHash([0; 32]);
    match hex::decode_to_slice(text.trim(), &mut hash.0) {
        Ok(()) => Ok(hash),
        Err(_) => Err("credentialSha256 is not a hash of 64 hex digits".to_owned()),
    }
}

/// Rejects a credential or trust domain that one of the `others` has.
fn check_unique(
    member: DeclaredMember,
    others: &BTreeMap<ClusterId, DeclaredMember>,
) -> Result<DeclaredMember, String> {
    for (name, other) in others {
        if member.credential.is_some() && member.credential == other.credential {
            return Err(format!("{name} has the same credential"));
        }
        if member.trust_domain.is_some() && member.trust_domain == other.trust_domain {
            return Err(format!("{name} has the same trust domain"));
        }
    }
    Ok(member)
}

#[cfg(test)]
mod tests {
    use federation_model::testing;

    use super::*;

    fn parse_clusters(clusters: &str) -> Result<Declaration, InvalidDeclaration> {
        let text = format!("generation: 7\nclusters: {clusters}\n");
        parse(
            &text.replace("HASH", &"1f".repeat(32)),
            &testing::parse("lab"),
        )
    }

    #[test]
    fn yaml_and_json_declare_the_same_members() {
        let yaml =
            "\r\n  west:\r\n    credentialSha256: HASH  # Comment\r\n    logins: viewer\r\n  east:";
        let json = r#"{"east": {}, "west": {"logins": "viewer", "credentialSha256": "HASH"}}"#;

        let declaration = parse_clusters(yaml).unwrap();
        assert_eq!(declaration, parse_clusters(json).unwrap());
        assert_eq!(
            declaration.members[&testing::parse("west")],
            DeclaredMember {
                credential: Some(TokenHash([0x1f; 32])),
                may_replace: true,
                logins: Some(UserRole::Viewer),
                ..DeclaredMember::default()
            }
        );
    }

    #[test]
    fn error_names_the_invalid_part() {
        for (clusters, expected) in [
            ("{west: {namespace: [shop]}}", "namespace"),
            ("{west: {namespaces: [Shop]}}", "such as shop"),
            ("{west: {}, west: {}}", "duplicate"),
            ("{west: {credentialSha256: secret}}", "64 hex digits"),
            ("{west: {trustDomain: east.lab}}", "reserved"),
            ("{west: {hosts: {'*.com': {}}}}", "top-level domain"),
            ("{west: {hosts: {a.example: {priority: 999}}}}", "a.example"),
            (
                "{east: {credentialSha256: HASH}, west: {credentialSha256: HASH}}",
                "east has the same credential",
            ),
        ] {
            let error = parse_clusters(clusters).unwrap_err().to_string();
            assert!(error.contains(expected), "{clusters}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
