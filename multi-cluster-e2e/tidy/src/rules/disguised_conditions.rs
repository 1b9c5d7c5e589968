//! A condition is an `if`, an early return or a match guard.
//!
//! A predicate that ignores its argument looks like a test of each item, and an `Option<()>` hides
//! a `bool`.

use crate::Problem;
use crate::repository::TextFile;

/// Calls that hide a condition. `concat!` keeps this file from matching.
const FORMS: [&str; 3] = [
    concat!(".filter", "(|_|"),
    concat!(".take_while", "(|_|"),
    concat!(".then_some", "(())"),
];

/// Lines outside comments with a call that hides a condition.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files.iter().filter(|file| file.is_rust_source()) {
        for (number, line) in file
            .lines()
            .filter(|(_, line)| !line.trim_start().starts_with("//"))
        {
            for form in FORMS.iter().filter(|form| line.contains(*form)) {
                let message = format!(
                    "`{form}` hides a condition: use `if`, an early return or a match guard"
                );
                problems.push(Problem::in_line(&file.path, number, message));
            }
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disguised_conditions_are_found_outside_comments_and_generated_code() {
        for form in FORMS {
            let text = format!("// a{form}\na{form}");
            let found = problems(&[TextFile::sample("a/src/lib.rs", &text)]);
            assert_eq!(
                found.iter().map(|problem| problem.line).collect::<Vec<_>>(),
                [Some(2)],
                "{form}"
            );
            assert_eq!(problems(&[TextFile::sample("a/src/gen/a.rs", &text)]), []);
        }
    }

    #[test]
    fn calls_that_use_a_value_are_allowed() {
        let text = "a.filter(|(_, b)| b.is_ready).take_while(|b| b.is_ready);\nis_ready.then_some((a, b));";
        assert_eq!(problems(&[TextFile::sample("a/src/lib.rs", text)]), []);
    }
}
