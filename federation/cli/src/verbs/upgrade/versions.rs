//! Which releases this binary can upgrade. Pure.

use serde_json::Value;

use crate::failure::Failure;
use crate::json::Fields;
use crate::setup::helm::{Release, parse_version};
use crate::setup::problem;
use crate::verbs::version::VERSION;

/// Why a release cannot be upgraded with these values.
pub(super) fn obstacle(context: &str, release: &Release, given: &Value) -> Option<Failure> {
    let version = release
        .version
        .as_deref()
        .filter(|version| *version != VERSION)?;
    if parse_version(version) > parse_version(VERSION) {
        return Some(problem(
            format!("{context} runs release {version}, and this CLI is {VERSION}"),
            "use the CLI of that release or a later one",
        ));
    }

    let is_pinned = |key: &&str| {
        !release.values.text(&format!("/image/{key}")).is_empty()
            && given.at(&format!("/image/{key}")).is_null()
    };
    let key = ["tag", "digest"].into_iter().find(is_pinned)?;
    Some(problem(
        format!("the value image.{key} in {context} selects the image of release {version}"),
        format!("add --set image.{key}=NEW; an empty value selects the tag {VERSION}"),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn upgrade_neither_downgrades_nor_keeps_an_old_image() {
        let cause = |version: &str, stored: Value, given: Value| {
            let mut release = Release::default();
            release.version = Some(version.to_owned());
            release.values = json!({"image": stored});
            obstacle("east", &release, &json!({"image": given}))
                .map(|failure| failure.cause().to_owned())
                .unwrap_or_default()
        };

        assert!(cause("99.0.0", json!({}), json!({})).contains("runs release 99.0.0"));
        assert!(cause("0.1.0", json!({"tag": "old"}), json!({})).contains("image.tag"));
        assert!(
            cause("0.1.0", json!({"digest": "old"}), json!({"tag": "new"}))
                .contains("image.digest")
        );

        assert_eq!(
            cause("0.1.0", json!({"tag": "old"}), json!({"tag": ""})),
            ""
        );
        assert_eq!(cause(VERSION, json!({"tag": "own"}), json!({})), "");
    }
}
