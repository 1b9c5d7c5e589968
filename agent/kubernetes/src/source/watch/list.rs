//! A list in pages, for servers without streaming lists.

use agent_objects::ClusterDomain;
use kube::Client;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::event::identify;
use super::failure::Failure;
use super::limits::{MAX_BODY, MAX_OBJECTS, PAGE};
use super::request::{Shape, collect, open};
use crate::source::kinds::KindRef;
use crate::source::message::Item;

/// All objects of a kind at one version.
pub(super) struct Listed {
    pub(super) items: Vec<Item>,
    pub(super) version: String,
}

#[derive(Deserialize)]
struct Page<'a> {
    metadata: PageMetadata,
    #[serde(borrow, default)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PageMetadata {
    #[serde(default)]
    resource_version: String,
    #[serde(default, rename = "continue")]
    token: String,
}

/// Lists all objects of a kind, most recent, with all pages at one version.
///
/// # Errors
/// When any page fails. [`Failure::Expired`] when the version of the first page expires before the
/// last is read.
pub(super) async fn list(
    client: &Client,
    kind: KindRef,
    path: &str,
    cluster_domain: &ClusterDomain,
) -> Result<Listed, Failure> {
    let shape = if kind.metadata_only() {
        Shape::MetadataList
    } else {
        Shape::Complete
    };

    let mut items = Vec::new();
    let mut token = String::new();

    loop {
        let mut url = format!("{path}?limit={PAGE}");
        if !token.is_empty() {
            url.push_str("&continue=");
            url.push_str(&escaped(&token));
        }

        let response = open(client, &url, shape).await?;
        let body = collect(response.into_body(), MAX_BODY).await?;
        let page: Page<'_> = serde_json::from_slice(&body)
            .map_err(|error| Failure::invalid(format!("a list: {error}")))?;

        for object in page.items.unwrap_or_default() {
            let json = object.get();
            let (key, _) =
                identify(json).ok_or_else(|| Failure::invalid("an object without a name"))?;
            items.push(Item::decode(kind, key, json, cluster_domain));
        }

        if items.len() > MAX_OBJECTS {
            return Err(Failure::invalid(format!("more than {MAX_OBJECTS} objects")));
        }

        if page.metadata.token.is_empty() {
            let version = page.metadata.resource_version;
            if version.is_empty() {
                return Err(Failure::invalid("a list without resourceVersion"));
            }
            return Ok(Listed { items, version });
        }

        if page.metadata.token == token {
            return Err(Failure::invalid("a page that continues with itself"));
        }

        token = page.metadata.token;
    }
}

/// Percent-encoded, for a query.
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                escaped.push(byte.into())
            }
            other => escaped.push_str(&format!("%{other:02X}")),
        }
    }

    escaped
}
