//! Passes the records of other clusters on to a replica, which may have no gateway of its own.

use std::collections::BTreeMap;

use agent_api::gateway::PeerRecord;
use federation_kit::exit::chain;
use federation_model::ClusterId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::peer_records::{ANSWER_LIFETIME, PeerRecords, ReceivedRecords, RecordHash};

/// The records of the stream to one other replica.
pub(super) struct RecordExchange {
    records: PeerRecords,
    received: watch::Receiver<ReceivedRecords>,
    peer: String,
    sent: BTreeMap<ClusterId, Sent>,
}

#[derive(Clone, Copy)]
struct Sent {
    hash: RecordHash,
    answered_at: Instant,
}

impl RecordExchange {
    pub(super) fn new(records: PeerRecords, peer: String) -> Self {
        Self {
            received: records.received(),
            records,
            peer,
            sent: BTreeMap::new(),
        }
    }

    /// Waits for an answer that the peer does not know. Cancel-safe.
    pub(super) async fn next(&mut self) -> PeerRecord {
        loop {
            if let Some(record) = self.take_new() {
                return record;
            }
            // `records` holds the sender.
            let _ = self.received.changed().await;
        }
    }

    fn take_new(&mut self) -> Option<PeerRecord> {
        let received = self.received.borrow_and_update();
        self.sent
            .retain(|cluster, _| received.contains_key(cluster));

        let (cluster, record) = received.iter().find(|(cluster, record)| {
            record.replica.as_ref() != Some(&self.peer)
                && record.answered_at.elapsed() < ANSWER_LIFETIME
                && self
                    .sent
                    .get(*cluster)
                    .is_none_or(|sent| sent.answered_at < record.answered_at)
        })?;

        let sent = Sent {
            hash: record.hash,
            answered_at: record.answered_at,
        };
        let before = self.sent.insert(cluster.clone(), sent);
        // After a pause, the peer may have forgotten the record.
        let is_known = before
            .is_some_and(|it| it.hash == sent.hash && it.answered_at.elapsed() < ANSWER_LIFETIME);
        let content = if is_known {
            Vec::new()
        } else {
            record.content.to_vec()
        };

        Some(PeerRecord {
            cluster: cluster.to_string(),
            content,
        })
    }

    pub(super) fn receive(&self, record: PeerRecord) {
        if let Ok(cluster) = record.cluster.parse()
            && let Err(error) = self
                .records
                .put(&cluster, record.content.into(), Some(&self.peer))
        {
            tracing::warn!(error = %chain(&error), replica = self.peer, "ignoring an invalid record");
        }
    }
}
