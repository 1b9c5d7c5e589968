//! Names that users write, and that become part of an API path.

use std::fmt;

/// A DNS subdomain, as Kubernetes requires for the names of Secrets and ConfigMaps. Other text
/// could change the path of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct ObjectName<'a>(&'a str);

impl<'a> ObjectName<'a> {
    pub(super) fn parse(name: &'a str) -> Option<Self> {
        let is_label = |label: &str| {
            let is_allowed =
                |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            !label.is_empty() && label.bytes().all(is_allowed)
        };

        if name.len() <= 253 && name.split('.').all(is_label) {
            Some(Self(name))
        } else {
            None
        }
    }

    /// The API path of the object with this name, for a resource of the core group.
    pub(super) fn path(self, resource: &'static str, namespace: Self) -> String {
        format!("/api/v1/namespaces/{namespace}/{resource}/{self}")
    }
}

impl fmt::Display for ObjectName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}
