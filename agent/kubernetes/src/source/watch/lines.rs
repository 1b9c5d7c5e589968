//! Splits a body into lines, with a timeout and a maximum length for each.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use kube::client::Body;

use super::limits::MAX_LINE;
use crate::connect::ApiServerError;

/// The lines of a response that may not end.
pub(super) struct Lines {
    body: Body,
    buffer: BytesMut,
    /// Bytes at the start of the buffer that contain no end of line.
    searched: usize,
}

impl Lines {
    pub(super) fn new(body: Body) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
            searched: 0,
        }
    }

    /// The next line without its end; `None` at the end of the body. An incomplete last line is
    /// dropped.
    ///
    /// # Errors
    /// When nothing arrives for `idle`, the connection fails, or the line is too long.
    pub(super) async fn next(&mut self, idle: Duration) -> Result<Option<Bytes>, ApiServerError> {
        loop {
            if let Some(line) = self.take_line() {
                if line.is_empty() {
                    continue;
                }
                return Ok(Some(line));
            }

            if self.buffer.len() > MAX_LINE {
                return Err(ApiServerError::InvalidResponse {
                    detail: format!("a line of more than {MAX_LINE} bytes"),
                });
            }

            match frame(&mut self.body, idle).await? {
                Some(data) => self.buffer.extend_from_slice(&data),
                None => return Ok(None),
            }
        }
    }

    fn take_line(&mut self) -> Option<Bytes> {
        let found = self
            .buffer
            .iter()
            .skip(self.searched)
            .position(|byte| *byte == b'\n');
        let Some(position) = found else {
            self.searched = self.buffer.len();
            return None;
        };

        let line = self.buffer.split_to(self.searched + position);
        self.buffer.advance(1);
        self.searched = 0;
        Some(line.freeze())
    }
}

/// The next part of a body.
pub(super) async fn frame(
    body: &mut Body,
    idle: Duration,
) -> Result<Option<Bytes>, ApiServerError> {
    loop {
        let next = tokio::time::timeout(idle, body.frame()).await;
        let next = next.map_err(|_| ApiServerError::Unreachable {
            detail: format!("no data for {} s", idle.as_secs()),
        })?;

        match next {
            None => return Ok(None),
            Some(Err(error)) => return Err(ApiServerError::from_transport(&error)),
            Some(Ok(frame)) => {
                if let Ok(data) = frame.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{StreamExt, stream};
    use http::{Request, Response};
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use kube::Client;
    use tower::service_fn;

    use super::super::limits::WATCH_IDLE;
    use super::*;

    /// A response of these parts that does not end.
    async fn stalled_after(parts: &'static [&'static [u8]]) -> Lines {
        let server = service_fn(move |_: Request<Body>| async move {
            let frames = stream::iter(parts).map(|part| Frame::data(Bytes::from_static(part)));
            let frames = frames.map(Ok::<_, Infallible>).chain(stream::pending());
            Ok::<_, Infallible>(Response::new(StreamBody::new(frames)))
        });
        let client = Client::new(server, "default");
        let response = client.send(Request::new(Body::empty())).await.unwrap();
        Lines::new(response.into_body())
    }

    #[tokio::test(start_paused = true)]
    async fn lines_are_joined_from_parts_and_stalled_stream_times_out() {
        let mut lines = stalled_after(&[b"one", b"\n\ntw", b"o\nhalf"]).await;
        assert_eq!(
            lines.next(WATCH_IDLE).await,
            Ok(Some(Bytes::from_static(b"one")))
        );
        assert_eq!(
            lines.next(WATCH_IDLE).await,
            Ok(Some(Bytes::from_static(b"two")))
        );

        let stalled = ApiServerError::Unreachable {
            detail: "no data for 150 s".to_owned(),
        };
        assert_eq!(lines.next(WATCH_IDLE).await, Err(stalled));
    }

    #[tokio::test(start_paused = true)]
    async fn length_of_a_line_is_bounded() {
        const PART: &[u8] = &[b'x'; 1024 * 1024];
        let mut lines = stalled_after(&[PART; MAX_LINE / PART.len() + 1]).await;
        let result = lines.next(WATCH_IDLE).await;
        assert!(
            matches!(&result, Err(ApiServerError::InvalidResponse { detail }) if detail.contains("a line of more than")),
            "{result:?}"
        );
    }
}
