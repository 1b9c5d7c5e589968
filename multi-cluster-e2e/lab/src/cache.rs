//! The cache directory of the set-up scripts (`deploy/setup/common.sh`).

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Returns the path in the environment variable `override_var`, or else `within` the cache
/// directory: `$ISTHMUS_CACHE`, or `isthmus` in the user's cache directory. The path may not exist.
pub fn path(override_var: &str, within: &str) -> PathBuf {
    path_in(|name| std::env::var_os(name), override_var, within)
}

fn path_in(env: impl Fn(&str) -> Option<OsString>, override_var: &str, within: &str) -> PathBuf {
    let env = |name: &str| env(name).map(PathBuf::from);
    if let Some(path) = env(override_var) {
        return path;
    }

    let cache = env("ISTHMUS_CACHE")
        .or_else(|| env("XDG_CACHE_HOME").map(|dir| dir.join("isthmus")))
        .or_else(|| env("HOME").map(|dir| dir.join(".cache/isthmus")));
    cache
        .unwrap_or_else(|| Path::new("/var/cache/isthmus").to_owned())
        .join(within)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_selects_cache_path() {
        for (variables, expected) in [
            (vec![("ISTHMUS_ENVOY", "/e"), ("HOME", "/h")], "/e"),
            (
                vec![("ISTHMUS_CACHE", "/c"), ("HOME", "/h")],
                "/c/envoy-1/envoy",
            ),
            (vec![("XDG_CACHE_HOME", "/x")], "/x/isthmus/envoy-1/envoy"),
            (vec![("HOME", "/h")], "/h/.cache/isthmus/envoy-1/envoy"),
            (vec![], "/var/cache/isthmus/envoy-1/envoy"),
        ] {
            let env = |name: &str| {
                variables
                    .iter()
                    .find(|(variable, _)| *variable == name)
                    .map(|(_, value)| value.into())
            };

            assert_eq!(
                path_in(env, "ISTHMUS_ENVOY", "envoy-1/envoy"),
                Path::new(expected)
            );
        }
    }
}
