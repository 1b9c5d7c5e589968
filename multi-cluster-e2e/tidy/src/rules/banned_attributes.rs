//! Attributes that are not allowed, or only in a few places.

use crate::Problem;
use crate::repository::TextFile;

/// Text of an attribute, paths that may use it, and what to do instead. `concat!` keeps this file
/// from matching.
const BANNED: [(&str, &[&str], &str); 3] = [
    (
        concat!("#[", "ignore"),
        &[],
        "a test that does not run proves nothing: repair or delete it",
    ),
    (
        concat!("#[tokio", "::main"),
        &["multi-cluster-e2e/", "federation/cli/"],
        "daemons start with `federation_kit::daemon`",
    ),
    (
        concat!("unsafe", "_code"),
        &["multi-cluster-e2e/sim/src/determinism.rs"],
        "only the simulation may contain unsafe code, to replace functions of the C library",
    ),
];

/// Lines outside comments with a banned attribute.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files.iter().filter(|file| file.is_rust_source()) {
        for (number, line) in file
            .lines()
            .filter(|(_, line)| !line.trim_start().starts_with("//"))
        {
            let banned = BANNED.iter().filter(|(attribute, allowed, _)| {
                line.contains(attribute) && !allowed.iter().any(|path| file.path.starts_with(path))
            });
            problems.extend(banned.map(|(attribute, _, advice)| {
                Problem::in_line(&file.path, number, format!("`{attribute}`: {advice}"))
            }));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn banned_attributes_are_found_outside_comments_and_exempt_paths() {
        for (attribute, allowed, _) in BANNED {
            let text = format!("// {attribute}\n{attribute}");
            let found = problems(&[TextFile::sample("federation/kit/src/a.rs", &text)]);
            assert_eq!(
                found.iter().map(|problem| problem.line).collect::<Vec<_>>(),
                [Some(2)],
                "{attribute}"
            );

            for path in allowed {
                let path = if path.ends_with(".rs") {
                    (*path).to_owned()
                } else {
                    format!("{path}src/a.rs")
                };
                assert_eq!(problems(&[TextFile::sample(&path, &text)]), []);
            }
        }
    }
}
