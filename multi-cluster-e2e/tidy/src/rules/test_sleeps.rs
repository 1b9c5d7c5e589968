//! Tests wait for a condition, not for a fixed time.
//!
//! Clippy rejects `std::thread::sleep` everywhere. `tokio::time::sleep` is right in production
//! code, and Clippy cannot reject a method in tests only.

use crate::Problem;
use crate::repository::TextFile;

/// Calls of `sleep` and `sleep_until` in tests whose clock is not paused.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    files
        .iter()
        .filter(|file| file.is_rust_source())
        .flat_map(sleeps)
        .collect()
}

fn sleeps(file: &TextFile) -> Vec<Problem> {
    let mut in_tests = file.path.contains("/tests/")
        || file.path.ends_with("/tests.rs")
        || file.path.starts_with("multi-cluster-e2e/scenarios/");
    let mut clock_is_paused = false;
    let mut problems = Vec::new();

    for (number, line) in file.lines() {
        let line = line.trim_start();
        if line.starts_with("mod tests {") {
            in_tests = true;
        } else if line.starts_with("#[tokio::test") || line.starts_with("#[test]") {
            clock_is_paused = line.contains("start_paused = true");
        } else if line.contains("time::pause()") {
            clock_is_paused = true;
        } else if in_tests && !clock_is_paused && calls_sleep(line) {
            let message = "this test sleeps: wait for the condition, or pause the clock";
            problems.push(Problem::in_line(&file.path, number, message));
        }
    }

    problems
}

fn calls_sleep(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default();
    ["sleep(", "sleep_until("]
        .iter()
        .flat_map(|call| code.match_indices(call))
        .any(|(at, _)| {
            let continues = |c: char| c.is_alphanumeric() || c == '_';
            code.get(..at)
                .is_some_and(|before| !before.ends_with(continues) && !before.ends_with("fn "))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleeps_are_found_in_tests_with_a_running_clock() {
        let call = concat!("tokio::time::sl", "eep(d).await;");
        let running = format!("#[tokio::test]\nasync fn t() {{\n{call}\n}}\n");
        let paused = format!("#[tokio::test(start_paused = true)]\nasync fn t() {{\n{call}\n}}\n");

        for (path, text, expected) in [
            ("a/tests/it/main.rs", running.clone(), 1),
            ("a/tests/it/main.rs", paused.clone(), 0),
            ("a/tests/it/main.rs", format!("{paused}{running}"), 1),
            ("a/tests/it/main.rs", format!("// {call}"), 0),
            ("a/src/lib.rs", call.to_owned(), 0),
            (
                "a/src/lib.rs",
                format!("#[cfg(test)]\nmod tests {{\n{running}}}"),
                1,
            ),
            ("multi-cluster-e2e/scenarios/src/lib.rs", call.to_owned(), 1),
        ] {
            assert_eq!(
                problems(&[TextFile::sample(path, &text)]).len(),
                expected,
                "{path}: {text}"
            );
        }
    }
}
