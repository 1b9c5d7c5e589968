//! Every crate is named after its path, uses the lints of the workspace, and describes itself.

use crate::Problem;
use crate::repository::TextFile;
use crate::workspace::Member;

/// Crates that break one of these rules, and lock files below the root.
#[must_use]
pub fn problems(members: &[Member], files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for member in members {
        let directory = &member.directory;
        if member.name != directory.replace('/', "-") {
            problems.push(Problem::new(
                &member.name,
                format!("is in {directory}: name it after its path"),
            ));
        }

        let find = |name: &str| {
            files
                .iter()
                .find(|file| file.path == format!("{directory}/{name}"))
        };

        if !find("Cargo.toml")
            .is_some_and(|manifest| manifest.text.contains("[lints]\nworkspace = true\n"))
        {
            let message =
                "does not use the lints of the workspace: add `[lints]` with `workspace = true`";
            problems.push(Problem::new(format!("{directory}/Cargo.toml"), message));
        }

        for root in ["src/lib.rs", "src/main.rs"].into_iter().filter_map(find) {
            if !root.text.starts_with("//!") {
                problems.push(Problem::new(
                    &root.path,
                    "does not begin with `//!` and what the crate is for",
                ));
            }
        }
    }

    let locks = files
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.lock"));
    problems.extend(
        locks.map(|lock| Problem::new(&lock.path, "the only lock file is the one at the root")),
    );
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_omission_is_found() {
        let good = "[package]\nname = \"a-b\"\n\n[lints]\nworkspace = true\n";

        let count = |name: &str, manifest: &str, library: &str, other: &str| {
            let member = Member {
                directory: "a/b".to_owned(),
                ..Member::sample(name)
            };

            let files = [
                ("a/b/Cargo.toml", manifest),
                ("a/b/src/lib.rs", library),
                (other, ""),
            ];

            problems(
                &[member],
                &files.map(|(path, text)| TextFile::sample(path, text)),
            )
            .len()
        };

        assert_eq!(count("a-b", good, "//! Owns b.", "Cargo.lock"), 0);
        assert_eq!(count("b", good, "//! Owns b.", "Cargo.lock"), 1);
        assert_eq!(count("a-b", "[package]\n", "//! Owns b.", "Cargo.lock"), 1);
        assert_eq!(count("a-b", good, "pub mod c;", "Cargo.lock"), 1);
        assert_eq!(count("a-b", good, "//! Owns b.", "a/b/Cargo.lock"), 1);
    }
}
