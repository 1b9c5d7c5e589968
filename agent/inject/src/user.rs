//! The user of the containers that Isthmus adds to a namespace.

use std::collections::BTreeMap;

/// OpenShift admits only pods with users in this range of their namespace, and gives the first one
/// to applications.
const UID_RANGE: &str = "openshift.io/sa.scc.uid-range";
/// The ranges of groups, separated by commas. Default: the range of users.
const GROUP_RANGES: &str = "openshift.io/sa.scc.supplemental-groups";
const DEFAULT_ID: u32 = 1337;

/// The user and the group of Envoy. The redirection leaves the connections of this user alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProxyUser {
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
}

impl Default for ProxyUser {
    fn default() -> Self {
        Self {
            uid: DEFAULT_ID,
            gid: DEFAULT_ID,
        }
    }
}

impl ProxyUser {
    /// The last ids of the ranges in the annotations of a namespace, as in Istio. `None` without a
    /// range that has room for an application and a proxy. So the user is never root.
    pub fn of_namespace(annotations: &BTreeMap<String, String>) -> Option<Self> {
        let uid = last_id(annotations.get(UID_RANGE)?)?;
        let gid = annotations
            .get(GROUP_RANGES)
            .and_then(|ranges| last_id(ranges.split(',').next()?));
        Some(Self {
            uid,
            gid: gid.unwrap_or(uid),
        })
    }
}

/// The end of `FIRST/SIZE` or `FIRST-LAST`, if the range has several ids that Kubernetes accepts.
fn last_id(range: &str) -> Option<u32> {
    let (first, second) = range.split_once(['/', '-'])?;
    let first: u32 = first.parse().ok()?;
    let second: u32 = second.parse().ok()?;

    let last = if range.contains('/') {
        first.checked_add(second)?.checked_sub(1)?
    } else {
        second
    };

    if first < last && i32::try_from(last).is_ok() {
        Some(last)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(annotations: &[(&str, &str)]) -> Option<(u32, u32)> {
        let annotations = annotations
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()));
        ProxyUser::of_namespace(&annotations.collect()).map(|user| (user.uid, user.gid))
    }

    #[test]
    fn proxy_gets_the_last_ids_of_the_namespace() {
        assert_eq!(
            user(&[(UID_RANGE, "1000680000/10000")]),
            Some((1_000_689_999, 1_000_689_999))
        );
        assert_eq!(
            user(&[(UID_RANGE, "100-199"), (GROUP_RANGES, "500/10,900/10")]),
            Some((199, 509))
        );

        assert_eq!(
            user(&[(UID_RANGE, "100-199"), (GROUP_RANGES, "0/1")]),
            Some((199, 199))
        );
        assert_eq!(user(&[(GROUP_RANGES, "500/10")]), None);
    }

    #[test]
    fn range_cannot_select_root_or_the_user_of_the_application() {
        for range in [
            "0/1",
            "0-0",
            "0/0",
            "500/1",
            "9-5",
            "4294967295/2",
            "2147483647/2",
            "-1/5",
            "500",
            "",
        ] {
            assert_eq!(user(&[(UID_RANGE, range)]), None, "{range}");
        }
    }
}
