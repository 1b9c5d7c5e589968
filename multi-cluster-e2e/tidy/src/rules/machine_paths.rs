//! No file contains a path that exists only on the machine of one developer.

use crate::Problem;
use crate::repository::TextFile;

/// Prefixes of such paths. `concat!` keeps this file from matching.
const PREFIXES: [&str; 6] = [
    concat!("/wo", "rk/"),
    concat!("/ho", "me/"),
    concat!("/ro", "ot/"),
    concat!("/Us", "ers/"),
    concat!("/opt/wh", "eels"),
    concat!("/tmp/i", "so"),
];
/// Each node of GKE has it.
const GKE_DIRECTORY: &str = concat!("/ho", "me/kubernetes/");

/// Lines with such a path. A prefix in the middle of a longer path or URL does not count.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files {
        for (number, line) in file.lines() {
            let line = line.replace(GKE_DIRECTORY, "");
            let found = PREFIXES.iter().filter(|prefix| {
                line.match_indices(**prefix).any(|(at, _)| {
                    let continues = |c: char| c.is_alphanumeric() || "_-.}~".contains(c);
                    line.get(..at)
                        .is_some_and(|before| !before.ends_with(continues))
                })
            });

            problems.extend(found.map(|prefix| {
                Problem::in_line(
                    &file.path,
                    number,
                    format!("`{prefix}` exists on one machine only"),
                )
            }));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_paths_are_found_and_urls_are_not() {
        let prefix = PREFIXES[0];
        let text = format!("see {prefix}notes.md\nhttps://example.org{prefix}x\n");
        let found = problems(&[TextFile::sample("README.md", &text)]);
        assert_eq!(
            found.iter().map(|problem| problem.line).collect::<Vec<_>>(),
            [Some(1)]
        );
    }
}
