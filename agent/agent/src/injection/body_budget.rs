//! Limits the memory of all request bodies of the webhook, which any pod can send.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use federation_kit::connection_limit::{ConnectionLimit, Source};
use federation_kit::grpc::TlsPeer;
use futures::StreamExt;

/// Largest request. Kubernetes objects have at most 1.5 MiB.
pub(super) const MAX_BODY: usize = 4 * 1024 * 1024;
/// A request takes a slot for each started piece of this size.
const SLOT_BYTES: usize = 32 * 1024;
/// 32 MiB in total.
pub(super) const SLOTS: usize = 1_024;

/// Reads the body and handles the request. Without a free slot, the oldest request of the source
/// with the most slots fails.
pub(super) async fn read_within(
    State(budget): State<ConnectionLimit<Option<Source>>>,
    request: Request,
    next: Next,
) -> Result<Response, StatusCode> {
    let source = request
        .extensions()
        .get::<TlsPeer>()
        .map(|peer| Source::from(peer.address));
    let take_slot = || budget.admit(source).ok_or(StatusCode::TOO_MANY_REQUESTS);
    // Slots are evicted by age, so a request loses this one first.
    let first_slot = take_slot()?;

    let handle = async {
        let (head, body) = request.into_parts();
        let mut chunks = body.into_data_stream();
        let mut bytes = Vec::new();
        let mut further_slots = Vec::new();

        while let Some(chunk) = chunks.next().await {
            bytes.extend_from_slice(&chunk.map_err(|_| StatusCode::BAD_REQUEST)?);
            if bytes.len() > MAX_BODY {
                return Err(StatusCode::PAYLOAD_TOO_LARGE);
            }
            while further_slots.len() < bytes.len() / SLOT_BYTES {
                further_slots.push(take_slot()?);
            }
        }

        Ok(next.run(Request::from_parts(head, Body::from(bytes))).await)
    };
    tokio::select! {
        response = handle => response,
        () = first_slot.evicted() => Err(StatusCode::TOO_MANY_REQUESTS),
    }
}
