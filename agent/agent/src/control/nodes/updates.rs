//! The body of the response to `Watch`.
//!
//! tonic would encode each message into one buffer, and keep that buffer for as long as the stream
//! lasts. The first message has all pods and Services of the cluster. So this module writes the
//! frames itself, as fast as the node proxy reads them.

use std::convert::Infallible;
use std::iter::Peekable;
use std::task::{Context, Poll};

use agent_ambient::Update;
use agent_api::node::NodeUpdate;
use agent_api::node::node_control_server::NodeControlServer;
use bytes::{BufMut, Bytes};
use futures::{Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::NodeControlService;
use super::hub::{NodeReceiver, NodeState};
use crate::control::tls::MAX_REQUEST_BYTES;

const WATCH_PATH: &str = "/isthmus.node.v1.NodeControl/Watch";

/// The number of the field `changes` in [`NodeUpdate`].
const CHANGES_FIELD: u32 = 2;

/// Smaller pieces are copied into frames of about this size.
const FRAME_BYTES: usize = 16 * 1024;

/// Serves `Watch`, and leaves the other methods to the generated server.
#[derive(Debug, Clone)]
pub(in crate::control) struct NodeServer {
    service: NodeControlService,
    generated: NodeControlServer<NodeControlService>,
}

impl NodeServer {
    pub(in crate::control) fn new(service: NodeControlService) -> Self {
        let generated =
            NodeControlServer::new(service.clone()).max_decoding_message_size(MAX_REQUEST_BYTES);
        Self { service, generated }
    }

    fn watch(&self, request: http::Request<Body>) -> http::Response<Body> {
        let decoder = ProstCodec::<NodeUpdate, _>::default().decoder();
        let request = request
            .map(|body| Streaming::new_request(decoder, body, None, Some(MAX_REQUEST_BYTES)));

        let data = match self.service.open(Request::from_http(request)) {
            Ok(data) => data,
            Err(status) => return status.into_http(),
        };

        let trailers = Status::ok("").into_http::<()>().into_parts().0.headers;
        let content_type = trailers.get(CONTENT_TYPE).cloned();
        let frames = data
            .map(Frame::data)
            .chain(stream::iter([Frame::trailers(trailers)]));

        let mut response =
            http::Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Status>))));
        response
            .headers_mut()
            .extend(content_type.map(|value| (CONTENT_TYPE, value)));
        response
    }
}

impl NamedService for NodeServer {
    const NAME: &'static str = NodeControlServer::<NodeControlService>::NAME;
}

impl Service<http::Request<Body>> for NodeServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() == WATCH_PATH {
            return Box::pin(std::future::ready(Ok(self.watch(request))));
        }
        self.generated.call(request)
    }
}

/// The gRPC messages for one node proxy, as the data of HTTP/2 frames. A slow node proxy gets the
/// newest state when it continues to read.
pub(super) fn updates(mut node: NodeReceiver, version: u32) -> impl Stream<Item = Bytes> {
    node.mark_changed();

    let messages = stream::unfold(
        (node, None),
        move |(mut node, mut last): (_, Option<NodeState>)| async move {
            loop {
                node.changed().await.ok()?;
                let Some(next) = node.borrow_and_update().clone() else {
                    continue;
                };

                let sequence = next.sequence;
                let update = Update::new(last.as_ref().map(|last| &last.view), &next.view);
                let has_new_sequence = last
                    .replace(next)
                    .is_none_or(|last| last.sequence != sequence);

                if has_new_sequence || update.has_changes() {
                    let frames = Frames::new(sequence, version, update)?;
                    return Some((stream::iter(frames), (node, last)));
                }
            }
        },
    );
    messages.flatten()
}

/// The frames of one message.
struct Frames {
    /// What precedes the next piece.
    buffer: Vec<u8>,
    pieces: Peekable<Update>,
}

impl Frames {
    /// `None` if the message would exceed the 4 GiB of gRPC.
    fn new(sequence: u64, version: u32, changes: Update) -> Option<Self> {
        let size = changes.size();

        // The fields of a Protobuf message can have any order.
        let mut head = NodeUpdate {
            sequence,
            changes: Vec::new(),
            version,
        }
        .encode_to_vec();
        encode_key(CHANGES_FIELD, WireType::LengthDelimited, &mut head);
        encode_varint(size as u64, &mut head);

        let is_compressed = false;
        let mut buffer = vec![u8::from(is_compressed)];
        buffer.put_u32(u32::try_from(head.len() + size).ok()?);
        buffer.extend(head);

        Some(Self {
            buffer,
            pieces: changes.peekable(),
        })
    }
}

impl Iterator for Frames {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut frame = std::mem::take(&mut self.buffer);
        while let Some(piece) = self
            .pieces
            .next_if(|it| frame.len() + it.as_ref().len() <= FRAME_BYTES)
        {
            frame.extend_from_slice(piece.as_ref());
        }

        if frame.is_empty() {
            return self.pieces.next().map(Bytes::from_owner);
        }
        Some(frame.into())
    }
}
