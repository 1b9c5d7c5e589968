//! Checks a proxy against the table of valid and invalid certificates.

use std::sync::Arc;

use agent_ir::Clusterset;
use federation_model::Bundle;
use federation_testkit::certificate_table::{Credentials, Table};
use federation_testkit::{DEADLINE, eventually};
use time::OffsetDateTime;

/// Invalid rows that Envoy's SPIFFE validator accepts. A CA of the identity's own trust domain has
/// signed each, and could sign a valid one.
pub const ACCEPTED_BY_ENVOY: [&str; 6] = [
    "only a server",
    "only a client",
    "for signing code",
    "intermediate: for signing code",
    "intermediate below path length 0",
    "longer chain",
];

pub fn now() -> i64 {
    OffsetDateTime::now_utc().unix_timestamp()
}

/// Adds CAs to the bundle of their trust domain. A new trust domain is a federated one.
pub fn trust(clusterset: &mut Clusterset, added: Bundle) {
    let bundles = &mut Arc::make_mut(&mut clusterset.trust).bundles;
    match bundles.get_mut(&added.trust_domain) {
        Some(bundle) => bundle.authorities.extend(added.authorities),
        None => _ = bundles.insert(added.trust_domain.clone(), added),
    }
}

/// Creates the table, and trusts its CAs.
pub fn trusted_table(clusterset: &mut Clusterset) -> Table {
    let table = Table::new(now());
    for bundle in &table.bundles {
        trust(clusterset, bundle.clone());
    }
    table
}

/// Waits until a valid certificate passes. Then asserts that exactly the valid rows and the
/// `exceptions` pass.
pub async fn assert_table(
    table: &Table,
    path: &str,
    exceptions: &[&str],
    passes: impl AsyncFn(&Credentials) -> bool,
) {
    let valid = table.rows.iter().find(|row| row.expected == "ok").unwrap();
    eventually(DEADLINE, async || passes(&valid.credentials).await)
        .await
        .expect(path);

    let mut wrong = Vec::new();
    for row in &table.rows {
        let expected = row.expected == "ok" || exceptions.contains(&row.name.as_str());
        if passes(&row.credentials).await != expected {
            wrong.push(format!(
                "{} {}",
                if expected { "rejects" } else { "accepts" },
                row.name
            ));
        }
    }
    assert!(wrong.is_empty(), "{path}: {wrong:#?}");
}
