//! Requests whose responses are streamed.

use bytes::{Bytes, BytesMut};
use http::header::ACCEPT;
use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;

use super::failure::Failure;
use super::limits::{HEAD, LIST_IDLE, MAX_BODY};
use super::lines::frame;
use crate::connect::ApiServerError;
use crate::error_status::{ErrorStatus, retry_after_header};

/// Media types: complete objects, or only their metadata.
const JSON: &str = "application/json";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";

/// The representation that is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Complete,
    MetadataList,
    Metadata,
}

/// Sends a GET request and returns the response once its head has arrived.
///
/// # Errors
/// When there is no response, or its status is not 200.
pub(super) async fn open(
    client: &Client,
    url: &str,
    shape: Shape,
) -> Result<Response<Body>, Failure> {
    let accept = match shape {
        Shape::Complete => JSON,
        Shape::MetadataList => METADATA_LIST,
        Shape::Metadata => METADATA,
    };

    let request = Request::get(url).header(ACCEPT, accept).body(Body::empty());
    let request = request.map_err(|error| Failure::invalid(error.to_string()))?;
    let response = tokio::time::timeout(HEAD, client.send(request)).await;

    let response = response
        .map_err(|_| ApiServerError::Unreachable {
            detail: format!("no response within {} s", HEAD.as_secs()),
        })?
        .map_err(|error| ApiServerError::from_kube(&error))?;
    if response.status() == StatusCode::OK {
        return Ok(response);
    }

    let code = response.status().as_u16();
    let retry_after = retry_after_header(response.headers());

    // Without a readable body the status alone is reported.
    let status = ErrorStatus::parse(
        &collect(response.into_body(), 64 * 1024)
            .await
            .unwrap_or_default(),
    );

    let message = if status.message.is_empty() {
        "no reason given"
    } else {
        &status.message
    };

    Err(Failure::from_status(
        code,
        message,
        retry_after.or_else(|| status.retry_after()),
    ))
}

/// Requests a document.
///
/// # Errors
/// As [`open`], and when the document is too large or incomplete.
pub(in crate::source) async fn get(client: &Client, url: &str) -> Result<Bytes, ApiServerError> {
    let response = open(client, url, Shape::Complete)
        .await
        .map_err(|failure| match failure {
            Failure::Error { error, .. } => error,
            Failure::Expired | Failure::NoStreaming => ApiServerError::from_status(410, "gone"),
        })?;
    collect(response.into_body(), MAX_BODY).await
}

/// Reads a complete body.
pub(super) async fn collect(mut body: Body, max: usize) -> Result<Bytes, ApiServerError> {
    let mut bytes = BytesMut::new();
    while let Some(data) = frame(&mut body, LIST_IDLE).await? {
        if bytes.len().saturating_add(data.len()) > max {
            return Err(ApiServerError::InvalidResponse {
                detail: format!("more than {max} bytes"),
            });
        }
        bytes.extend_from_slice(&data);
    }

    Ok(bytes.freeze())
}
