//! Which releases this binary can upgrade. Pure.

use federation_model::release::{UPGRADE_FIRST, is_too_old, parse_version};

use crate::failure::Failure;
use crate::setup::problem;
use crate::values::Values;
use crate::verbs::version::VERSION;

/// Why a release with the `stored` values cannot be upgraded with the `given` ones.
pub(super) fn obstacle(
    context: &str,
    version: &str,
    stored: &Values,
    given: &Values,
) -> Option<Failure> {
    if version == VERSION {
        return None;
    }
    if is_too_old(version) {
        let cause = format!("{context} runs release {version}");
        return Some(problem(cause, UPGRADE_FIRST));
    }
    if parse_version(version) > parse_version(VERSION) {
        return Some(problem(
            format!("{context} runs release {version}, and this CLI is {VERSION}"),
            "use the CLI of that release or a later one",
        ));
    }

    let selectors = [
        ("tag", &stored.image.tag, &given.image.tag),
        ("digest", &stored.image.digest, &given.image.digest),
    ];
    let (key, ..) = selectors.into_iter().find(|(_, stored, given)| {
        stored.as_ref().is_some_and(|it| !it.is_empty()) && given.is_none()
    })?;
    Some(problem(
        format!("the value image.{key} in {context} selects the image of release {version}"),
        format!("add --set image.{key}=NEW; an empty value selects the tag {VERSION}"),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::json::typed;

    #[test]
    fn upgrade_neither_downgrades_nor_skips_a_release_nor_keeps_an_old_image() {
        let cause = |version: &str, stored: Value, given: Value| {
            let stored = typed(&json!({"image": stored}));
            obstacle("east", version, &stored, &typed(&json!({"image": given})))
                .map(|failure| failure.cause().to_owned())
                .unwrap_or_default()
        };

        assert!(cause("99.0.0", json!({}), json!({})).contains("runs release 99.0.0"));
        assert!(cause("0.4.0", json!({}), json!({})).contains("runs release 0.4.0"));
        assert!(cause("0.5.0-rc.1", json!({"tag": "old"}), json!({})).contains("image.tag"));
        assert!(
            cause(
                "0.5.0-rc.1",
                json!({"digest": "old"}),
                json!({"tag": "new"})
            )
            .contains("image.digest")
        );

        assert_eq!(
            cause("0.5.0-rc.1", json!({"tag": "old"}), json!({"tag": ""})),
            ""
        );
        assert_eq!(cause(VERSION, json!({"tag": "own"}), json!({})), "");
    }
}
