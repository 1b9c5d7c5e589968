//! The records that clusters send each other while the servers cannot: this cluster's own, and
//! those that its gateways have fetched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_api::MAX_RECORD_BYTES;
use federation_api::convert::{ConvertError, cluster_record};
use federation_api::federation as wire;
use federation_kit::channel::send_if_changed;
use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, SignedOperatorState};
use prost::Message;
use prost::bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long after its last answer a cluster counts as answering. Answers come every 5 s.
pub const ANSWER_LIFETIME: Duration = Duration::from_secs(12);

/// The SHA-256 of an encoded record.
pub type RecordHash = [u8; 32];

/// The last record of each cluster.
pub type ReceivedRecords = BTreeMap<ClusterId, ReceivedRecord>;

/// Clones share the records.
#[derive(Debug, Clone, Default)]
pub struct PeerRecords {
    own: watch::Sender<Option<OwnRecord>>,
    wanted: watch::Sender<BTreeSet<ClusterId>>,
    received: watch::Sender<ReceivedRecords>,
}

/// What this cluster answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnRecord {
    pub record: Arc<ClusterRecord>,
    /// Tells a cluster that has missed a recovery where the servers are.
    pub operator_state: Option<Arc<SignedOperatorState>>,
}

#[derive(Debug, Clone)]
pub struct ReceivedRecord {
    pub record: Arc<ClusterRecord>,
    /// Not verified.
    pub operator_state: Option<Arc<SignedOperatorState>>,
    pub content: Bytes,
    pub hash: RecordHash,
    /// When the cluster last sent or confirmed it.
    pub answered_at: Instant,
    /// The replica that has passed it on.
    pub replica: Option<String>,
}

/// A record cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRecord {
    #[error("cannot decode the record")]
    Decode(#[from] prost::DecodeError),
    #[error("invalid registration")]
    Registration(#[from] ConvertError),
}

impl PeerRecords {
    pub fn set_own(&self, own: OwnRecord) {
        send_if_changed(&self.own, Some(own));
    }

    /// `None` until the cluster's objects are loaded.
    pub fn own(&self) -> watch::Receiver<Option<OwnRecord>> {
        self.own.subscribe()
    }

    /// Lets the gateways fetch exactly these records, and forgets those of an earlier outage.
    pub fn set_wanted(&self, clusters: BTreeSet<ClusterId>, now: Instant) {
        let before = self.wanted.borrow().clone();
        self.received.send_if_modified(|received| {
            received.retain(|cluster, it| {
                if before.contains(cluster) {
                    clusters.contains(cluster)
                } else {
                    // Another replica can need a record first.
                    it.is_recent(now)
                }
            });
            false
        });

        send_if_changed(&self.wanted, clusters);
    }

    pub fn wanted(&self) -> watch::Receiver<BTreeSet<ClusterId>> {
        self.wanted.subscribe()
    }

    pub fn received(&self) -> watch::Receiver<ReceivedRecords> {
        self.received.subscribe()
    }

    /// The clusters that have answered recently.
    pub fn answering(&self, now: Instant) -> BTreeSet<ClusterId> {
        let received = self.received.borrow();
        let recent = received.iter().filter(|(_, it)| it.is_recent(now));

        recent.map(|(cluster, _)| cluster.clone()).collect()
    }

    /// Stores the answer of `cluster`; empty `content` confirms its last one. Returns the hash of
    /// the stored record.
    ///
    /// # Errors
    /// If the content is invalid. The last record stays.
    pub fn put(
        &self,
        cluster: &ClusterId,
        content: Bytes,
        replica: Option<&str>,
    ) -> Result<Option<RecordHash>, InvalidRecord> {
        let hash: RecordHash = Sha256::digest(&content).into();
        let known = self.received.borrow().get(cluster).cloned();
        let mut next = match known {
            Some(known) if content.is_empty() || known.hash == hash => known,
            None if content.is_empty() => return Ok(None),
            _ => ReceivedRecord::decode(cluster, content, hash)?,
        };
        next.answered_at = Instant::now();
        next.replica = replica.map(str::to_owned);

        let hash = next.hash;
        self.received.send_modify(|received| {
            received.insert(cluster.clone(), next);
        });

        Ok(Some(hash))
    }
}

impl OwnRecord {
    /// The record for `viewer`. If it is too large, its exports list no endpoints, so that the
    /// gateways select them. `None` if it is still too large.
    pub fn encode(&self, viewer: &ClusterId) -> Option<Vec<u8>> {
        let mut message = cluster_record::to_wire(&self.record, viewer);
        message.operator_state = self.operator_state.as_deref().map(Into::into);

        if message.encoded_len() > MAX_RECORD_BYTES {
            for export in &mut message.exports {
                export.endpoint_list = None;
            }
        }

        Some(message.encode_to_vec()).filter(|content| content.len() <= MAX_RECORD_BYTES)
    }
}

impl ReceivedRecord {
    fn decode(
        cluster: &ClusterId,
        content: Bytes,
        hash: RecordHash,
    ) -> Result<Self, InvalidRecord> {
        let mut message = wire::ClusterRecord::decode(content.clone())?;

        Ok(Self {
            operator_state: message
                .operator_state
                .take()
                .map(|state| Arc::new(state.into())),
            record: cluster_record::from_wire(cluster, message)?.into(),
            content,
            hash,
            answered_at: Instant::now(),
            replica: None,
        })
    }

    pub fn is_recent(&self, now: Instant) -> bool {
        now < self.answered_at + ANSWER_LIFETIME
    }
}

#[cfg(test)]
mod tests;
