//! UDP sockets that answer from the address that was asked. On `0.0.0.0` the kernel would choose
//! the source address, and clients drop answers from another one than they asked.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use quinn_udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};

/// Size of a receive buffer. The kernel may pass several datagrams of one client at once.
const BUFFER_BYTES: usize = 65_536;

/// A bound UDP socket that serves many clients. It never blocks.
#[derive(Debug)]
pub struct DatagramSocket<S> {
    pub socket: S,
    state: UdpSocketState,
}

/// Where a datagram came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Client {
    /// The address of the sender.
    pub address: SocketAddr,
    asked: Option<IpAddr>,
}

/// Buffers for the datagrams of one call. Unused ones need no memory.
#[derive(Debug)]
pub struct Batch {
    buffers: Vec<[u8; BUFFER_BYTES]>,
    received: [RecvMeta; BATCH_SIZE],
}

impl Default for Batch {
    fn default() -> Self {
        Self {
            buffers: vec![[0; BUFFER_BYTES]; BATCH_SIZE],
            received: [RecvMeta::default(); BATCH_SIZE],
        }
    }
}

impl<S: AsFd> DatagramSocket<S> {
    /// Takes over a socket.
    ///
    /// # Errors
    /// If an option cannot be set.
    pub fn new(socket: S) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Self { socket, state })
    }

    /// Receives the datagrams that have arrived.
    ///
    /// # Errors
    /// `WouldBlock` if there are none, and `ConnectionRefused` if the client of an earlier response
    /// is gone. The socket still works after both.
    pub fn receive<'a>(
        &self,
        batch: &'a mut Batch,
    ) -> io::Result<impl Iterator<Item = (Client, &'a [u8])> + use<'a, S>> {
        let Batch { buffers, received } = batch;
        let mut slices: Vec<_> = buffers
            .iter_mut()
            .map(|buffer| IoSliceMut::new(buffer))
            .collect();
        let count = self
            .state
            .recv((&self.socket).into(), &mut slices, received)?;

        let datagrams = |(meta, buffer): (&RecvMeta, &'a [u8; BUFFER_BYTES])| {
            let RecvMeta {
                addr,
                len,
                stride,
                dst_ip,
                ..
            } = *meta;

            let client = Client {
                address: addr,
                asked: dst_ip,
            };

            // A datagram can be empty, so there is always a first one.
            let (first, rest) = buffer
                .get(..len)
                .unwrap_or_default()
                .split_at(stride.min(len));
            std::iter::once(first)
                .chain(rest.chunks(stride.max(1)))
                .map(move |datagram| (client, datagram))
        };

        Ok(received
            .iter()
            .zip(buffers.iter())
            .take(count)
            .flat_map(datagrams))
    }

    /// Sends a datagram to a client, from the address that it asked.
    ///
    /// # Errors
    /// If the system does not accept it now. UDP does not promise more, so callers may ignore that.
    pub fn send(&self, client: Client, contents: &[u8]) -> io::Result<()> {
        let Client {
            address: destination,
            asked: src_ip,
        } = client;

        let datagram = Transmit {
            destination,
            ecn: None,
            contents,
            segment_size: None,
            src_ip,
        };
        self.state.try_send((&self.socket).into(), &datagram)
    }
}
