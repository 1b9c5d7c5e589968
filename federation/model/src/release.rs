//! The oldest release whose components can run beside this release.

/// The major and minor number of that release.
const OLDEST: (u64, u64) = (0, 5);

/// The next step for a component of an earlier release. Release 0.5 has no tag.
pub const UPGRADE_FIRST: &str = "upgrade to release 0.5 first, which is the commit 6616b36c";

/// The major and minor number of a version such as `0.5.0 (6616b36c)` or `v1.34.3-eks`. A missing
/// number is zero.
pub fn parse_version(text: &str) -> (u64, u64) {
    let mut numbers = text
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|number| number.parse().ok());
    (
        numbers.next().unwrap_or_default(),
        numbers.next().unwrap_or_default(),
    )
}

/// Whether a component that reports this version cannot run beside this release. Only early
/// releases report an empty version.
pub fn is_too_old(version: &str) -> bool {
    parse_version(version) < OLDEST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_before_0_5_are_too_old() {
        for version in ["", "0.1.0", "0.4.12 (69e45f08)"] {
            assert!(is_too_old(version), "{version}");
        }
        for version in ["0.5.0", "0.5.0-rc.1", "0.10.0 (6616b36c)", "1.0.0"] {
            assert!(!is_too_old(version), "{version}");
        }
    }
}
