use federation_model::testing::{self, parse};
use federation_model::{Export, ExportScope};
use tokio::time::advance;

use super::*;

/// West exports `demo/web` to all clusters, and `demo/secret` to south.
fn record_for(viewer: &str) -> Bytes {
    let registration = testing::registration("west", 1);
    let secret = Export {
        scope: ExportScope::Clusters([parse("south")].into()),
        ..testing::export("west", "demo/secret")
    };
    let exports =
        [secret, testing::export("west", "demo/web")].map(|it| (it.service.clone(), it.into()));

    let own = OwnRecord {
        record: ClusterRecord {
            claims: Default::default(),
            registration,
            exports: exports.into(),
        }
        .into(),
        operator_state: None,
    };
    own.encode(&parse(viewer)).unwrap().into()
}

fn services(records: &PeerRecords, cluster: &str) -> Option<Vec<String>> {
    let received = records.received.borrow();
    let exports = &received.get(&parse::<ClusterId>(cluster))?.record.exports;

    Some(exports.keys().map(ToString::to_string).collect())
}

#[tokio::test]
async fn record_has_only_the_exports_in_the_scope_of_its_reader() {
    for (viewer, expected) in [
        ("east", &["demo/web"][..]),
        ("south", &["demo/secret", "demo/web"]),
    ] {
        let records = PeerRecords::default();
        records
            .put(&parse("west"), record_for(viewer), None)
            .unwrap();

        assert_eq!(services(&records, "west").unwrap(), expected);
    }
}

#[tokio::test]
async fn cluster_cannot_pass_on_the_exports_of_another_or_replace_its_record_with_garbage() {
    let records = PeerRecords::default();
    records
        .put(&parse("north"), record_for("east"), None)
        .unwrap();

    assert!(
        records
            .put(&parse("north"), vec![0xff; 64].into(), None)
            .is_err()
    );
    assert_eq!(services(&records, "north"), Some(Vec::new()));
    assert_eq!(services(&records, "west"), None);
}

#[tokio::test(start_paused = true)]
async fn record_outlasts_its_cluster_but_not_the_outage() {
    let records = PeerRecords::default();
    let west = BTreeSet::from([parse("west")]);
    records.set_wanted(west.clone(), Instant::now());
    records
        .put(&parse("west"), record_for("east"), None)
        .unwrap();
    assert_eq!(records.answering(Instant::now()), west);

    advance(ANSWER_LIFETIME).await;
    records.set_wanted(west.clone(), Instant::now());
    assert!(records.answering(Instant::now()).is_empty());
    assert!(services(&records, "west").is_some());

    records.set_wanted(BTreeSet::new(), Instant::now());
    records.set_wanted(west, Instant::now());
    assert_eq!(services(&records, "west"), None);
}
