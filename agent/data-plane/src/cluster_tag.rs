//! How a client names the destination cluster in the SNI, so that a gateway of another cluster can
//! forward the connection.
//!
//! The tag precedes the subset: `outbound_.80_.c_<hash>.<subset>_.<host>`. Sidecars match only the
//! beginning and the end of the name.

use federation_model::ClusterId;
use federation_model::endpoint_list::stable_hash;
use serde::{Deserialize, Serialize};

use crate::SNI_PREFIX;

/// Subset names have no underscore.
const PREFIX: &str = "c_";
const HEX_DIGITS: usize = 12;

/// The hash of a cluster's name, which would not always fit into the SNI. It grants nothing: the
/// client verifies the server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterTag(u64);

impl ClusterTag {
    /// Each SNI of a service port with a tag contains this text.
    pub const MARKER: &str = "_.c_";

    /// The tag of a cluster.
    pub fn of(cluster: &ClusterId) -> Self {
        Self(stable_hash(&[cluster.as_str()]) >> (64 - 4 * HEX_DIGITS))
    }

    /// A part of the hash.
    pub fn low_bits(self) -> u16 {
        u16::try_from(self.0 & u64::from(u16::MAX)).unwrap_or_default()
    }

    /// Puts a tag before a subset or a name.
    pub fn prepend(tag: Option<Self>, text: &str) -> String {
        tag.map_or_else(
            || text.to_owned(),
            |Self(hash)| format!("{PREFIX}{hash:0HEX_DIGITS$x}.{text}"),
        )
    }

    /// The reverse of [`Self::prepend`].
    pub fn strip(text: &str) -> (Option<Self>, &str) {
        let tagged = || {
            let (hash, rest) = text.strip_prefix(PREFIX)?.split_once('.')?;
            let is_hash =
                hash.len() == HEX_DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
            if is_hash {
                Some((u64::from_str_radix(hash, 16).ok().map(Self), rest))
            } else {
                None
            }
        };

        tagged().unwrap_or((None, text))
    }

    /// The tag in the server name of a service port or of a probe.
    pub fn in_server_name(name: &str) -> Option<Self> {
        let after_port = name
            .strip_prefix(SNI_PREFIX)
            .and_then(|rest| rest.split_once("_."));
        Self::strip(after_port.map_or(name, |(_port, rest)| rest)).0
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;
    use crate::ServicePortId;

    #[test]
    fn tag_is_found_in_names_of_services_and_probes() {
        let tag = Some(ClusterTag::of(&parse("west")));
        let port = parse::<ServicePortId>("demo/echo:80");

        for subset in ["", "v2"] {
            let tagged = ClusterTag::prepend(tag, subset);
            assert_eq!(ClusterTag::strip(&tagged), (tag, subset));
            assert_eq!(ClusterTag::in_server_name(&port.subset_sni(&tagged)), tag);
            assert_eq!(ClusterTag::in_server_name(&port.subset_sni(subset)), None);
        }

        assert_eq!(
            ClusterTag::in_server_name(&ClusterTag::prepend(tag, "probe.isthmus.internal")),
            tag
        );

        for other in ["c_123.v2", "c_+23456789abc.v2", "c_0123456789ab"] {
            assert_eq!(ClusterTag::strip(other), (None, other));
        }
    }
}
