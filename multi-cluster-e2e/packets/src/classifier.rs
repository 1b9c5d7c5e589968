//! Finds the direction of new connections on a second thread. A lookup can block, and must delay no
//! other packet.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};

use crate::flows::Direction;
use crate::packet::Segment;

/// Maximum number of waiting SYNs. Further ones are lost.
const BACKLOG: usize = 4_096;

/// Finds the direction of a new TCP connection from its client's and its server's address. `None`:
/// it takes no link.
pub type DirectionLookup = Arc<dyn Fn(SocketAddr, SocketAddr) -> Option<Direction> + Send + Sync>;

/// The first packet of a connection.
pub(crate) struct Syn {
    pub(crate) packet: Vec<u8>,
    pub(crate) segment: Segment,
}

/// The thread ends when this is dropped.
pub(crate) struct Classifier {
    requests: SyncSender<Syn>,
    results: Receiver<(Syn, Option<Direction>)>,
    /// Has one byte to read for each result.
    pub(crate) ready: Arc<UnixStream>,
}

impl Classifier {
    pub(crate) fn start(lookup: DirectionLookup) -> io::Result<Self> {
        let (requests, waiting) = sync_channel::<Syn>(BACKLOG);
        let (classified, results) = channel();
        let (ready, mut notify) = UnixStream::pair()?;
        ready.set_nonblocking(true)?;

        std::thread::Builder::new()
            .name("classifier".to_owned())
            .spawn(move || {
                for syn in waiting {
                    let direction = lookup(syn.segment.source, syn.segment.destination);
                    if classified.send((syn, direction)).is_err() || notify.write_all(&[0]).is_err()
                    {
                        return;
                    }
                }
            })?;

        Ok(Self {
            requests,
            results,
            ready: Arc::new(ready),
        })
    }

    pub(crate) fn submit(&self, syn: Syn) {
        let _ = self.requests.try_send(syn);
    }

    pub(crate) fn next_result(&self) -> Option<(Syn, Option<Direction>)> {
        self.ready.as_ref().read_exact(&mut [0]).ok()?;
        self.results.try_recv().ok()
    }
}
