//! What proxies do with a request before routes and policies read it.

use serde::Deserialize;

use crate::{SecurityBehavior, Semantics};

/// The mesh-wide settings of all HTTP listeners.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HttpSettings {
    pub behavior: SecurityBehavior,
    /// `None`: sidecars forward paths unchanged, and ingress gateways apply
    /// [`PathNormalization::Base`].
    pub paths: Option<PathNormalization>,
}

impl HttpSettings {
    /// Completes `paths` with the default of the semantics.
    pub fn new(semantics: Semantics, paths: Option<PathNormalization>) -> Self {
        let behavior = semantics.security();
        let default = if behavior.normalizes_paths {
            Some(PathNormalization::Base)
        } else {
            None
        };

        Self {
            behavior,
            paths: paths.or(default),
        }
    }
}

/// Istio's `pathNormalization`. Each level includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum PathNormalization {
    /// Paths stay unchanged.
    None,
    /// Decodes unreserved characters, reads a backslash as a slash, and resolves dot segments (RFC
    /// 3986, section 6.2.2).
    Base,
    /// Merges adjacent slashes.
    MergeSlashes,
    /// First decodes `%2F` and `%5C`.
    DecodeAndMergeSlashes,
}

impl PathNormalization {
    /// The path that Envoy forwards for a `path` without a query.
    pub fn apply(self, path: &str) -> String {
        if self == Self::None {
            return path.to_owned();
        }

        let without_parameters = path
            .split('/')
            .map(|segment| match segment.split_once(';') {
                Some((dots @ ("." | ".."), _)) => dots,
                _ => segment,
            });

        let decoded = self
            .decode(&without_parameters.collect::<Vec<_>>().join("/"))
            .replace('\\', "/");
        let mut segments = Vec::new();
        let mut is_directory = false;

        for segment in decoded.split('/').skip(1) {
            match segment {
                "." => {}
                ".." => segments.truncate(segments.len().saturating_sub(1)),
                _ => segments.push(segment),
            }
            is_directory = matches!(segment, "." | "..");
        }

        if is_directory {
            segments.push("");
        }

        if self >= Self::MergeSlashes {
            let last = segments.pop();
            segments.retain(|segment| !segment.is_empty());
            segments.extend(last);
        }

        format!("/{}", segments.join("/"))
    }

    fn decode(self, path: &str) -> String {
        let is_decoded = |character: &char| {
            character.is_ascii_alphanumeric()
                || "-._~".contains(*character)
                || (self == Self::DecodeAndMergeSlashes && r"/\".contains(*character))
        };

        let decode = |escaped: &str| {
            let (hex, rest) = escaped.split_at_checked(2)?;
            let character = u8::from_str_radix(hex, 16)
                .ok()
                .map(char::from)
                .filter(is_decoded)?;
            Some(format!("{character}{rest}"))
        };

        let mut parts = path.split('%');
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |text, part| {
            text + &decode(part).unwrap_or_else(|| format!("%{part}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::PathNormalization::{Base, DecodeAndMergeSlashes, MergeSlashes};

    #[test]
    fn each_level_normalizes_more() {
        for (path, expected) in [
            ("/", ["/", "/", "/"]),
            ("/a/b/..", ["/a/", "/a/", "/a/"]),
            ("/a/%2e./../%62%20%", ["/b%20%", "/b%20%", "/b%20%"]),
            (r"/a\/b//", ["/a//b//", "/a/b/", "/a/b/"]),
            ("/a%2F..%5cb", ["/a%2F..%5cb", "/a%2F..%5cb", "/b"]),
            (
                "/%252e;v/a/..;v/b",
                ["/%252e;v/b", "/%252e;v/b", "/%252e;v/b"],
            ),
        ] {
            assert_eq!(
                [Base, MergeSlashes, DecodeAndMergeSlashes].map(|level| level.apply(path)),
                expected
            );
        }
    }
}
