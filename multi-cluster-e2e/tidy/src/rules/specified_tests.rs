//! Every test that the specification names exists.
//!
//! The last column of its tables lists tests, separated by semicolons: "`function` in `path`", or
//! `check: <step>` and `kind-check: <step>` for steps of `isthmus-lab`.

use crate::Problem;
use crate::repository::TextFile;

const SPECIFICATION: &str = "docs/SPECIFICATION.md";

/// Files that define the steps, by prefix.
const STEPS: [(&str, &str); 2] = [
    ("check: ", "multi-cluster-e2e/lab/src/check/steps.rs"),
    ("kind-check: ", "multi-cluster-e2e/lab/src/kind.rs"),
];

/// Tests and steps named in the specification that their file does not define.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let defines = |path: &str, definition: &str| {
        files
            .iter()
            .any(|file| file.path == path && file.text.contains(definition))
    };

    let mut problems = Vec::new();
    let rows = files
        .iter()
        .filter(|file| file.path == SPECIFICATION)
        .flat_map(TextFile::lines);

    for (number, row) in rows.filter(|(_, line)| line.starts_with('|')) {
        let proofs = row
            .trim_end_matches([' ', '|'])
            .rsplit('|')
            .next()
            .unwrap_or_default();

        for proof in proofs.split(';') {
            let mut missing = |name: &str, path: &str| {
                let message = format!("`{name}` does not exist in `{path}`");
                problems.push(Problem::in_line(SPECIFICATION, number, message));
            };
            let spans: Vec<&str> = proof.split('`').skip(1).step_by(2).collect();

            for (prefix, path) in STEPS {
                let steps = spans.iter().filter_map(|span| span.strip_prefix(prefix));
                steps
                    .filter(|step| !defines(path, &format!("\"{step}\"")))
                    .for_each(|step| missing(step, path));
            }

            let path = spans
                .iter()
                .copied()
                .find(|span| span.ends_with(".rs"))
                .unwrap_or("(no path)");

            let functions = spans.iter().filter(|span| is_function(span));
            functions
                .filter(|name| !defines(path, &format!("fn {name}(")))
                .for_each(|name| missing(name, path));
        }
    }

    problems
}

fn is_function(span: &str) -> bool {
    span.contains('_')
        && span
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_tests_and_steps_are_found() {
        let page = "| promise | proved by |\n|---|---|\n\
            | `disk_full` is reported | `check: dns`; `it_works`, `it_fails` in `a/tests/it/main.rs` |\n\
            | More | `it_stops`; `check: gone` |\n";

        let files = [
            TextFile::sample(SPECIFICATION, page),
            TextFile::sample("a/tests/it/main.rs", "fn it_works() {}"),
            TextFile::sample(STEPS[0].1, "Step { name: \"dns\" }"),
        ];

        let found: Vec<String> = problems(&files).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "docs/SPECIFICATION.md:3: `it_fails` does not exist in `a/tests/it/main.rs`",
                "docs/SPECIFICATION.md:4: `it_stops` does not exist in `(no path)`",
                "docs/SPECIFICATION.md:4: `gone` does not exist in `multi-cluster-e2e/lab/src/check/steps.rs`",
            ]
        );
    }
}
