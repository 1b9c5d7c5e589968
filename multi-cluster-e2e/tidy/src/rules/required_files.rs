//! Files that users and tools rely on exist and contain what they need.

use crate::Problem;
use crate::repository::TextFile;

/// Required files with required parts of their text.
const REQUIRED: [(&str, &[&str]); 8] = [
    ("README.md", &["make lab", "make test"]),
    (".ci/run", &["make test"]),
    (
        "Makefile",
        &["lab:", "test:", "bench:", "isthmus-lab check", "--locked"],
    ),
    ("LICENSE", &["Apache License", "Version 2.0, January 2004"]),
    ("deny.toml", &["[advisories]", "[licenses]", "[sources]"]),
    ("Cargo.toml", &[concat!("unsafe", "_code = \"deny\"")]),
    ("docs/ARCHITECTURE.md", &["# "]),
    // Fails if the generated code differs from the .proto files.
    (
        "federation/api/tests/it/generated.rs",
        &["#[test]", "assert"],
    ),
];

/// Missing files and texts, and Cargo commands in the Makefile that may change the lock file.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (path, texts) in REQUIRED {
        let Some(file) = files.iter().find(|file| file.path == path) else {
            problems.push(Problem::new(path, "is missing"));
            continue;
        };
        let missing = texts.iter().filter(|text| !file.text.contains(**text));
        problems
            .extend(missing.map(|text| Problem::new(path, format!("does not contain `{text}`"))));
    }

    for (number, line) in files
        .iter()
        .filter(|file| file.path == "Makefile")
        .flat_map(TextFile::lines)
    {
        let builds = ["build", "test", "clippy", "run", "bench"]
            .iter()
            .any(|verb| line.contains(&format!("$(CARGO) {verb}")));

        if builds && !line.contains("--locked") {
            problems.push(Problem::in_line(
                "Makefile",
                number,
                "add --locked to this cargo command",
            ));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_missing_texts_and_unlocked_builds_are_found() {
        let mut files: Vec<TextFile> = REQUIRED
            .iter()
            .map(|(path, texts)| TextFile::sample(path, &texts.join("\n")))
            .collect();
        assert_eq!(problems(&files), []);

        files[0].text = "make lab".to_owned();
        files[2].text.push_str("\n\t$(CARGO) build\n");
        files.remove(3);

        let found: Vec<String> = problems(&files).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "README.md: does not contain `make test`",
                "LICENSE: is missing",
                "Makefile:6: add --locked to this cargo command"
            ]
        );
    }
}
