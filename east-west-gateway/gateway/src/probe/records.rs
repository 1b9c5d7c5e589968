//! Carries the records of clusters in probe connections, so that survivors find each other's
//! services without the federation servers. Gateways do not read the records.
//!
//! A request is [`REQUEST`] in place of a ping. The other gateway sends [`ACCEPTED`], reads the
//! SHA-256 of the record that the client has, and sends the length of the record (4 bytes, big
//! endian) and the record. The length is zero if the client has it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_api::MAX_RECORD_BYTES;
use agent_api::gateway::GetRecordRequest;
use agent_api::gateway::peer_records_client::PeerRecordsClient;
use east_west_gateway_data_path::agent::AgentChannel;
use federation_model::ClusterId;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

pub(super) const REQUEST: [u8; 8] = *b"record?1";
const ACCEPTED: [u8; 8] = *b"record!1";

/// Maximum number of open requests of one cluster. Each can hold a record in memory.
const MAX_REQUESTS: usize = 16;
/// Minimum time between two responses on a connection.
const PAUSE: Duration = Duration::from_millis(250);

/// The SHA-256 of a record; zeros without a record.
pub type RecordHash = [u8; 32];

/// Answers the requests of other clusters with the record from the agent.
#[derive(Debug, Default)]
pub struct RecordSource {
    agent: watch::Sender<Option<PeerRecordsClient<AgentChannel>>>,
    requests: Mutex<BTreeMap<ClusterId, Arc<Semaphore>>>,
}

impl RecordSource {
    pub fn set_agent(&self, agent: PeerRecordsClient<AgentChannel>) {
        self.agent.send_replace(Some(agent));
    }

    /// Continues after [`REQUEST`]. Fails without an agent, because an old record proves nothing.
    pub(super) async fn respond(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        cluster: &ClusterId,
    ) -> io::Result<()> {
        let _permit = self
            .requests_of(cluster)
            .try_acquire_owned()
            .map_err(io::Error::other)?;
        let mut agent = self
            .agent
            .borrow()
            .clone()
            .ok_or(io::ErrorKind::NotConnected)?;

        stream.write_all(&ACCEPTED).await?;
        stream.flush().await?;
        let mut known = RecordHash::default();
        stream.read_exact(&mut known).await?;

        let request = GetRecordRequest {
            cluster: cluster.to_string(),
            known_hash: known.into(),
        };
        let content = agent
            .get(request)
            .await
            .map_err(io::Error::other)?
            .into_inner()
            .content;
        stream
            .write_u32(content.len().try_into().map_err(io::Error::other)?)
            .await?;
        stream.write_all(&content).await?;
        stream.flush().await?;

        sleep(PAUSE).await;
        Ok(())
    }

    fn requests_of(&self, cluster: &ClusterId) -> Arc<Semaphore> {
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        requests.retain(|_, permits| Arc::strong_count(permits) > 1);

        let permits = requests.entry(cluster.clone());
        Arc::clone(permits.or_insert_with(|| Semaphore::new(MAX_REQUESTS).into()))
    }
}

/// Asks for the record of the other cluster. The result is empty if it has the hash `known`.
///
/// # Errors
/// `InvalidData` for a reply that does not follow the protocol.
pub async fn request(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    known: &RecordHash,
) -> io::Result<Vec<u8>> {
    stream.write_all(&REQUEST).await?;
    stream.flush().await?;
    let mut reply = [0; 8];
    stream.read_exact(&mut reply).await?;
    if reply != ACCEPTED {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the gateway has not accepted the request",
        ));
    }

    stream.write_all(known).await?;
    stream.flush().await?;
    let length = stream.read_u32().await? as usize;
    if length > MAX_RECORD_BYTES {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the record is too large",
        ));
    }

    let mut content = vec![0; length];
    stream.read_exact(&mut content).await?;
    Ok(content)
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    async fn error_after(reply: &[u8]) -> io::ErrorKind {
        let (mut client, mut server) = duplex(1_024);
        server.write_all(reply).await.unwrap();

        request(&mut client, &RecordHash::default())
            .await
            .unwrap_err()
            .kind()
    }

    #[tokio::test]
    async fn unexpected_reply_is_not_read_as_a_record() {
        assert_eq!(error_after(&REQUEST).await, io::ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn oversized_record_is_refused_before_it_is_read() {
        let reply = [&ACCEPTED[..], &u32::MAX.to_be_bytes()].concat();

        assert_eq!(error_after(&reply).await, io::ErrorKind::InvalidData);
    }
}
