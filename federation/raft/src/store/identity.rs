//! The owner of a data directory. It is stored twice: in a text file, which later versions with
//! another storage engine can read, and in the engine, so that neither can be exchanged alone.

use std::fmt;

use federation_model::{ServerId, TrustDomain};
use serde::{Deserialize, Serialize};

/// The current format of the data directory. `upgrade.rs` reads format 1.
pub(crate) const FORMAT: u32 = 2;

/// The owner of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreIdentity {
    pub clusterset: TrustDomain,
    pub server: ServerId,
}

impl fmt::Display for StoreIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "server {} of clusterset {}",
            self.server, self.clusterset
        )
    }
}

/// The owner file: format and identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) format: u32,
    /// `None` if the format is too new to read the rest.
    pub(crate) identity: Option<StoreIdentity>,
}

impl Marker {
    pub(crate) fn text(identity: &StoreIdentity) -> String {
        format!(
            "format {FORMAT}\nclusterset {}\nserver {}\n",
            identity.clusterset, identity.server
        )
    }

    /// Parses the text of an owner file; `None` if it is none.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ').map(str::trim))
        };

        let format: u32 = field("format")?.parse().ok()?;
        if format > FORMAT {
            return Some(Self {
                format,
                identity: None,
            });
        }

        let clusterset = field("clusterset")?.parse().ok()?;
        let server = ServerId(field("server")?.parse().ok()?);
        Some(Self {
            format,
            identity: Some(StoreIdentity { clusterset, server }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_round_trips() {
        let identity = StoreIdentity {
            clusterset: "lab".parse().unwrap(),
            server: ServerId(3),
        };

        let marker = Marker::parse(&Marker::text(&identity));
        assert_eq!(
            marker,
            Some(Marker {
                format: FORMAT,
                identity: Some(identity)
            })
        );
    }

    #[test]
    fn marker_of_a_newer_format_is_recognized() {
        let marker = Marker::parse("format 9\nnodes {1,2}\n");
        assert_eq!(
            marker,
            Some(Marker {
                format: 9,
                identity: None
            })
        );
        assert_eq!(Marker::parse("# not ours\n"), None);
    }
}
