//! The gRPC framing of ADS requests.
//!
//! The decoder of tonic keeps a buffer of its largest message for each stream. An Envoy that
//! connects again names all its resources in one request, so that buffer would hold a list of all
//! virtual hosts for each sidecar.

use http_body_util::BodyExt;
use prost::Message;
use tonic::Status;
use tonic::body::Body;

/// A flag for compression, and the length of the message.
const HEADER_BYTES: usize = 5;

pub(super) struct Requests {
    body: Body,
    max_bytes: usize,
    /// The beginning of the next messages.
    received: Vec<u8>,
}

impl Requests {
    /// A request with more than `max_bytes` ends the stream.
    pub(super) fn new(body: Body, max_bytes: usize) -> Self {
        Self {
            body,
            max_bytes,
            received: Vec::new(),
        }
    }

    /// `None` if Envoy has closed the stream, or has sent an invalid request. Cancel-safe.
    pub(super) async fn next<R: Message + Default>(&mut self) -> Option<R> {
        self.read()
            .await
            .inspect_err(|status| tracing::debug!(%status, "xDS stream ended"))
            .ok()
    }

    async fn read<R: Message + Default>(&mut self) -> Result<R, Status> {
        loop {
            if let Some(([compression, length @ ..], rest)) =
                self.received.split_first_chunk::<HEADER_BYTES>()
            {
                let length = u32::from_be_bytes(*length) as usize;
                if *compression != 0 || length > self.max_bytes {
                    return Err(Status::invalid_argument(
                        "the request is compressed or too large",
                    ));
                }

                if let Some((message, rest)) = rest.split_at_checked(length) {
                    let request = R::decode(message)
                        .map_err(|error| Status::invalid_argument(error.to_string()));
                    self.received = rest.to_vec();
                    return request;
                }
            }

            let frame = self
                .body
                .frame()
                .await
                .ok_or_else(|| Status::cancelled("Envoy closed the stream"))??;

            if let Some(data) = frame.data_ref() {
                self.received.extend_from_slice(data);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    async fn read_all(bytes: &'static [u8], frame_bytes: usize) -> Vec<String> {
        let frames = bytes
            .chunks(frame_bytes)
            .map(|chunk| Ok::<_, Status>(Frame::data(bytes::Bytes::from(chunk))));
        let mut requests =
            Requests::new(Body::new(StreamBody::new(futures::stream::iter(frames))), 4);

        let mut all = Vec::new();
        while let Some(request) = requests.next().await {
            all.push(request);
        }

        all
    }

    #[tokio::test]
    async fn requests_do_not_depend_on_the_size_of_frames() {
        for frame_bytes in 1..24 {
            assert_eq!(
                read_all(
                    b"\0\0\0\0\x04\n\x02ab\0\0\0\0\0\0\0\0\0\x03\n\x01c",
                    frame_bytes
                )
                .await,
                ["ab", "", "c"]
            );
        }
    }

    #[tokio::test]
    async fn large_compressed_or_truncated_request_ends_the_stream() {
        for bytes in [
            &b"\0\0\0\0\x05\n\x03abc"[..],
            b"\x01\0\0\0\0",
            b"\0\0\0\0\x03\n",
        ] {
            assert!(read_all(bytes, 64).await.is_empty());
        }
    }
}
