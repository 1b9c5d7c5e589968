//! Recognizes the Services and EndpointSlices that the controller writes, by label or by name.
//!
//! An object with such a name but without the label blocks the controller, so it is observed as
//! well.

use agent_mcs::names::{MANAGED_BY, MANAGED_BY_VALUE, READABLE_SUFFIX};
use agent_mcs::observed::ObjectName;
use agent_objects::ObjectKey;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Length of the hash in a generated name.
const HASH_DIGITS: usize = 10;

/// Whether a Service has the label of derived Services.
pub(super) fn is_managed_service(metadata: &ObjectMeta) -> bool {
    let labels = metadata.labels.as_ref();
    labels
        .and_then(|labels| labels.get(MANAGED_BY))
        .is_some_and(|value| value == MANAGED_BY_VALUE)
}

/// Whether the name is that of a derived Service: `isthmus-` and a hash, or `NAME-clusterset`.
pub(super) fn is_derived_name(name: &str) -> bool {
    name.ends_with(READABLE_SUFFIX) || name.strip_prefix("isthmus-").is_some_and(is_hash)
}

/// Whether the name is that of a generated EndpointSlice, which ends with a hash, a family, and
/// possibly a number.
pub(super) fn is_derived_slice_name(name: &str) -> bool {
    let mut parts = name.rsplit('-').peekable();
    if parts
        .peek()
        .is_some_and(|last| !last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit()))
    {
        parts.next();
    }
    matches!(parts.next(), Some("v4" | "v6")) && parts.next().is_some_and(is_hash)
}

fn is_hash(text: &str) -> bool {
    text.len() == HASH_DIGITS
        && text
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'2'..=b'7'))
}

/// A key as the controller writes it.
pub(super) fn object_name(key: &ObjectKey) -> Option<ObjectName> {
    Some(ObjectName {
        namespace: key.namespace.parse().ok()?,
        name: key.name.as_ref().to_owned(),
    })
}

/// The reverse of [`object_name`].
pub(super) fn object_key(name: &ObjectName) -> ObjectKey {
    ObjectKey {
        namespace: name.namespace.as_str().into(),
        name: name.name.as_str().into(),
    }
}

#[cfg(test)]
mod tests {
    use agent_mcs::names;
    use federation_model::IpFamily;

    use super::*;

    #[test]
    fn names_of_derived_objects_are_recognized() {
        let echo = "demo/echo".parse().unwrap();
        let derived = names::derived_name(&echo);
        assert!(
            is_derived_name(&derived.name)
                && is_derived_name(&names::readable_name(&echo).unwrap().name)
        );
        assert!(is_derived_slice_name(
            &names::derived_slice_name(&echo, IpFamily::IPv6, 1).name
        ));

        for index in [0, 7] {
            let name =
                names::mcs_slice_name(&echo, &"east".parse().unwrap(), IpFamily::IPv4, index).name;
            assert!(is_derived_slice_name(&name), "{name}");
        }

        for other in [
            "isthmus-gateway",
            "isthmus-dns",
            "isthmus-",
            "echo",
            "isthmus-gateways1",
            "v4",
        ] {
            assert!(
                !is_derived_name(other) && !is_derived_slice_name(other),
                "{other}"
            );
        }

        for other in [
            "isthmus-gateway-x7k2p",
            "echo-abcde",
            "echo-v4",
            "-v4-1",
            "",
            "1",
        ] {
            assert!(!is_derived_slice_name(other), "{other}");
        }
    }
}
