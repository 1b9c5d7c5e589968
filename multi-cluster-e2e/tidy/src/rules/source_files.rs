//! Rust files are short and named after their module.

use crate::Problem;
use crate::repository::TextFile;

/// Maximum number of lines of a file.
pub const MAX_LINES: usize = 600;

/// Files over [`MAX_LINES`], and files named `mod.rs`.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files.iter().filter(|file| file.is_rust_source()) {
        let lines = file.text.lines().count();
        if lines > MAX_LINES {
            let message = format!("{lines} lines, the maximum is {MAX_LINES}: split the file");
            problems.push(Problem::new(&file.path, message));
        }

        if file.path.ends_with("/mod.rs") {
            problems.push(Problem::new(
                &file.path,
                "name the file after its module: `x.rs` beside `x/`",
            ));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_files_and_mod_rs_are_found() {
        let long = "x\n".repeat(MAX_LINES + 1);
        let files = [
            TextFile::sample("a/src/long.rs", &long),
            TextFile::sample("a/src/gen/wire.rs", &long),
            TextFile::sample("README.md", &long),
            TextFile::sample("a/src/ok.rs", &"x\n".repeat(MAX_LINES)),
            TextFile::sample("a/tests/support/mod.rs", "x\n"),
        ];

        let found: Vec<String> = problems(&files)
            .into_iter()
            .map(|problem| problem.location)
            .collect();
        assert_eq!(found, ["a/src/long.rs", "a/tests/support/mod.rs"]);
    }
}
