//! The sides of a session.

use std::cell::RefCell;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use east_west_gateway_data_path::tunnel::MovableStream;
use federation_kit::udp::{Client, DatagramSocket};
use futures::StreamExt;
use socket2::SockRef;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio_util::codec::FramedRead;

use super::capsule::{Capsules, encode};

thread_local! {
    /// Shared, so that a session needs no buffer. Has room for the largest datagram.
    static BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; 65_536].into_boxed_slice());
}

/// One side of a session.
#[derive(Debug)]
pub(super) enum Link {
    /// A local client. Its datagrams arrive at the socket of the listener.
    Client {
        received: mpsc::Receiver<Bytes>,
        socket: Arc<DatagramSocket<UdpSocket>>,
        client: Client,
    },
    Endpoint(UdpSocket),
    /// A gateway of another cluster.
    Gateway(FramedRead<MovableStream, Capsules>),
}

impl Link {
    pub(super) fn endpoint(address: SocketAddr) -> io::Result<Self> {
        let any = if address.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };

        let socket = std::net::UdpSocket::bind(SocketAddr::new(any, 0))?;
        socket.connect(address)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket).map(Self::Endpoint)
    }

    pub(super) fn gateway(stream: MovableStream) -> Self {
        Self::Gateway(FramedRead::new(stream, Capsules::default()))
    }

    /// The next datagram; `None` if the other side has ended the session. Cancel-safe.
    pub(super) async fn receive(&mut self) -> io::Result<Option<Bytes>> {
        match self {
            Self::Client { received, .. } => Ok(received.recv().await),
            Self::Gateway(stream) => match stream.next().await {
                // A gateway does not wait for the other side to close, so its reset can replace
                // the end of the stream.
                Some(Err(error)) if is_reset_by_peer(&error) => Ok(None),
                received => received.transpose(),
            },
            Self::Endpoint(socket) => loop {
                let ready = socket.ready(Interest::READABLE | Interest::ERROR).await?;
                let received = if ready.is_error() {
                    let no_error = || io::ErrorKind::WouldBlock.into();
                    socket.try_io(Interest::ERROR, || {
                        Err(socket.take_error()?.unwrap_or_else(no_error))
                    })
                } else {
                    BUFFER.with_borrow_mut(|buffer| {
                        let length = socket.try_recv(buffer)?;
                        Ok(Bytes::copy_from_slice(
                            buffer.get(..length).unwrap_or_default(),
                        ))
                    })
                };

                match received {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    received => return received.map(Some),
                }
            },
        }
    }

    /// Sends a datagram. Returns `false` if it was dropped.
    ///
    /// # Errors
    /// If the other side is gone.
    pub(super) fn send(&mut self, datagram: &[u8]) -> io::Result<bool> {
        match self {
            Self::Client { socket, client, .. } => Ok(socket.send(*client, datagram).is_ok()),
            Self::Gateway(stream) => stream.get_mut().try_send(encode(datagram)),
            // Directly, because tokio considers a new socket busy at first.
            Self::Endpoint(socket) => match SockRef::from(&*socket).send(datagram) {
                // An earlier datagram was refused, because no program listens there.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Err(error),
                sent => Ok(sent.is_ok()),
            },
        }
    }

    /// Tells the other side that the session has ended.
    pub(super) async fn close(self) {
        if let Self::Gateway(mut stream) = self {
            // Fails if the other side has ended it first.
            let _ended = stream.get_mut().shutdown().await;
        }
    }
}

fn is_reset_by_peer(error: &io::Error) -> bool {
    error
        .get_ref()
        .and_then(|cause| cause.downcast_ref::<h2::Error>())
        .is_some_and(|cause| cause.is_reset() && cause.is_remote())
}
