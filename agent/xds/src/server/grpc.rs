//! The gRPC framing of ADS responses.
//!
//! A generated tonic server keeps a buffer of its largest message for each stream, which is a copy
//! of all virtual hosts for each sidecar. Here, a message is freed when it is sent, and streams
//! share equal lists of resources until then.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_server::SERVICE_NAME;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, Request, Response, header};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

use super::XdsServer;
use super::requests::Requests;
use crate::session::{Containment, Session, Sotw};

/// Size from which a list of resources is shared, in bytes.
const SHARED_BYTES: usize = 16 * 1024;
/// Maximum number of lists that are kept for other streams.
const MAX_SHARED: usize = 8;

/// An [`XdsServer`] as a service for tonic.
#[derive(Debug, Clone)]
pub struct AdsService {
    server: XdsServer,
    max_request_bytes: usize,
    recent: RecentLists,
}

impl AdsService {
    /// A larger request ends its stream.
    pub fn new(server: XdsServer, max_request_bytes: usize) -> Self {
        Self {
            server,
            max_request_bytes,
            recent: RecentLists::default(),
        }
    }

    fn stream<S: Session>(&self, request: Request<Body>) -> Response<Body> {
        let workload = request.extensions().get().cloned();
        let recent = self.recent.clone();
        let requests = Requests::new(request.into_body(), self.max_request_bytes);

        // The first trailers end the body.
        let responses = self
            .server
            .serve::<S>(workload, requests)
            .chain(stream::iter([Err(Status::ok(""))]));

        let frames = responses.flat_map(move |response| {
            let frames = match response {
                Ok(mut response) => recent
                    .frames(&S::take_resources(&mut response), &response)
                    .into_iter()
                    .map(Ok)
                    .collect(),
                Err(status) => {
                    let mut trailers = HeaderMap::new();
                    vec![
                        status
                            .add_header(&mut trailers)
                            .map(|()| Frame::trailers(trailers)),
                    ]
                }
            };

            stream::iter(frames)
        });

        let mut response = Response::new(Body::new(StreamBody::new(frames)));
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
        response
    }
}

#[derive(Debug, Clone, Default)]
struct RecentLists(Arc<Mutex<VecDeque<Bytes>>>);

impl RecentLists {
    /// One gRPC message. Protobuf merges the fields of concatenated messages.
    fn frames(&self, resources: &impl Message, rest: &impl Message) -> Vec<Frame<Bytes>> {
        let resources = resources.encode_to_vec();
        let rest = rest.encode_to_vec();
        let length = u32::try_from(resources.len() + rest.len()).unwrap_or(u32::MAX);
        let uncompressed = [0];
        let start = [uncompressed.as_slice(), &length.to_be_bytes(), &rest].concat();

        if resources.len() < SHARED_BYTES {
            return vec![Frame::data([start, resources].concat().into())];
        }

        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = recent
            .iter()
            .position(|list| *list == resources)
            .and_then(|index| recent.remove(index));
        let resources = known.unwrap_or_else(|| resources.into());
        recent.push_front(resources.clone());
        recent.truncate(MAX_SHARED);
        vec![Frame::data(start.into()), Frame::data(resources)]
    }
}

impl NamedService for AdsService {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for AdsService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        ready(Ok(match request.uri().path().rsplit('/').next() {
            Some("DeltaAggregatedResources") => self.stream::<Containment>(request),
            Some("StreamAggregatedResources") => self.stream::<Sotw>(request),
            _ => Status::unimplemented("unknown method").into_http(),
        }))
    }
}
