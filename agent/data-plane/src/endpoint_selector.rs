//! How a client names an endpoint to an east-west gateway.
//!
//! The client's list can be outdated, for example without federation servers. So it also states
//! which other endpoints it accepts, as hashes that fit into the place of the subset in the SNI:
//! `e_<id><identity><label>...`, in hexadecimal.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use federation_model::endpoint_list::{EndpointId, stable_hash};
use federation_model::spiffe_id::SpiffeId;
use serde::{Deserialize, Serialize};

/// Maximum number of labels in a selector, which must fit into a DNS label.
const MAX_LABELS: usize = 4;
/// Subset names have no underscore.
const PREFIX: &str = "e_";
/// The prefix of a selector that accepts no other endpoint.
const EXACT_PREFIX: &str = "x_";

/// The hash of an identity or of a label. It grants nothing: the client still verifies the
/// certificate of the endpoint.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tag(pub u32);

impl Tag {
    /// Marks an endpoint that gets only the connections for a subset. It is no hash, and a gateway
    /// of release 0.5 takes it for that of an unknown label.
    pub const SUBSET_ONLY: Self = Self(1);

    /// The tag of an endpoint's identity; zero without one.
    pub fn of_identity(identity: Option<&SpiffeId>) -> Self {
        identity.map_or(Self(0), |id| Self::of(&[&id.to_string()]))
    }

    /// The tag of a label with its value.
    pub fn of_label((key, value): (&String, &String)) -> Self {
        Self::of(&[key, value])
    }

    fn of(parts: &[&str]) -> Self {
        Self(u32::try_from(stable_hash(parts) >> 32).unwrap_or_default())
    }
}

/// What a gateway compares a selector with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointTraits {
    /// The id in the export's list.
    pub id: EndpointId,
    /// Whether the gateway forwards TLS to the endpoint (`true`) or terminates mTLS (`false`).
    pub end_to_end: bool,
    /// The identity of its sidecar.
    pub identity: Tag,
    /// Its listed labels.
    pub labels: Vec<Tag>,
}

impl EndpointTraits {
    /// Whether it has [`Tag::SUBSET_ONLY`].
    pub fn is_subset_only(&self) -> bool {
        self.labels.contains(&Tag::SUBSET_ONLY)
    }
}

/// The traits of the endpoints of a service port.
pub type TraitsByAddress = BTreeMap<SocketAddr, EndpointTraits>;

/// The endpoint that a client has selected, and the substitutes that it accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointSelector {
    /// The endpoint.
    pub id: EndpointId,
    /// Its identity. The client may not know others.
    pub identity: Tag,
    /// The labels that a substitute must have. `None`: there is no substitute.
    pub labels: Option<Vec<Tag>>,
}

impl EndpointSelector {
    /// Accepts any endpoint of the service as a substitute.
    pub fn new(id: EndpointId, identity: Option<&SpiffeId>) -> Self {
        Self {
            id,
            identity: Tag::of_identity(identity),
            labels: Some(Vec::new()),
        }
    }

    /// Accepts only substitutes with these labels, and none if the labels do not fit into the SNI.
    #[must_use]
    pub fn within<'a>(self, labels: impl Iterator<Item = (&'a String, &'a String)>) -> Self {
        let labels: Vec<Tag> = labels.map(Tag::of_label).collect();
        Self {
            labels: (labels.len() <= MAX_LABELS).then_some(labels),
            ..self
        }
    }

    /// Parses the subset of an SNI. `None` if it is no selector.
    pub fn parse(subset: &str) -> Option<Self> {
        let exact = subset.strip_prefix(EXACT_PREFIX);
        let bytes = hex::decode(exact.or_else(|| subset.strip_prefix(PREFIX))?).ok()?;
        let (id, rest) = bytes.split_first_chunk()?;
        let ([identity, labels @ ..], []) = rest.as_chunks() else {
            return None;
        };

        let tag = |bytes: &[u8; 4]| Tag(u32::from_be_bytes(*bytes));
        let labels = if exact.is_none() {
            Some(labels.iter().map(tag).collect())
        } else {
            None
        };

        Some(Self {
            id: EndpointId(u64::from_be_bytes(*id)),
            identity: tag(identity),
            labels,
        })
    }

    /// Whether the endpoint is the selected one or a substitute, apart from its identity.
    pub fn matches(&self, endpoint: &EndpointTraits) -> bool {
        match &self.labels {
            Some(labels) => labels.iter().all(|label| endpoint.labels.contains(label)),
            None => endpoint.id == self.id,
        }
    }
}

impl fmt::Display for EndpointSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}",
            if self.labels.is_some() {
                PREFIX
            } else {
                EXACT_PREFIX
            },
            self.id
        )?;

        [&self.identity]
            .into_iter()
            .chain(self.labels.iter().flatten())
            .try_for_each(|tag| write!(f, "{:08x}", tag.0))
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn selector_fits_into_a_dns_label() {
        for count in 0..=MAX_LABELS + 1 {
            let labels: BTreeMap<_, _> = (0..count)
                .map(|key| (key.to_string(), "value".to_owned()))
                .collect();
            let identity = parse("spiffe://west.lab/ns/demo/sa/web");
            let selector =
                EndpointSelector::new(EndpointId(7), Some(&identity)).within(labels.iter());
            assert_eq!(selector.labels.is_some(), count <= MAX_LABELS);

            let text = selector.to_string();

            // The SNI adds an underscore.
            assert!(text.len() < 63, "{text}");
            assert_eq!(EndpointSelector::parse(&text), Some(selector));
        }
    }

    #[test]
    fn other_subsets_are_no_selectors() {
        for subset in [
            "",
            "v2",
            "e_",
            "e_0000000000000007",
            "e_0000000000000007000000000",
            "e_000000000000000700000000ab",
            "e_é",
        ] {
            assert_eq!(EndpointSelector::parse(subset), None, "{subset}");
        }
    }
}
