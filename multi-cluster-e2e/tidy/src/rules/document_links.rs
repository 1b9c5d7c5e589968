//! Links and file paths in docs lead to existing files.

use crate::Problem;
use crate::repository::TextFile;

/// Extensions of the paths in backticks that are checked.
const CHECKED: [&str; 8] = [".rs", ".py", ".proto", ".toml", ".sh", ".md", ".yaml", ".yml"];

/// Dead relative links and dead paths in backticks, in `README.md`, `CONTRIBUTING.md` and below `docs/`.
///
/// `exists` checks a path from the root. Code blocks are skipped: their commands may create the files that they name.
#[must_use]
pub fn problems(files: &[TextFile], exists: impl Fn(&str) -> bool) -> Vec<Problem> {
    let mut problems = Vec::new();
    let is_document = |path: &str| {
        ["README.md", "CONTRIBUTING.md"].contains(&path)
            || (path.starts_with("docs/") && path.ends_with(".md"))
    };
    for file in files.iter().filter(|file| is_document(&file.path)) {
        let directory = file.path.rsplit_once('/').map_or("", |(directory, _)| directory);
        let exists_beside = |path: &str| resolve(directory, path).is_some_and(|path| exists(&path));
        let mut in_code_block = false;
        for (number, line) in file.lines() {
            if line.trim_start().starts_with("```") {
                in_code_block = !in_code_block;
            }
            if in_code_block {
                continue;
            }
            let links = links(line).filter(|target| !exists_beside(target));
            let paths = paths_in_backticks(line).filter(|path| !exists(path) && !exists_beside(path));
            problems.extend(
                links
                    .chain(paths)
                    .map(|target| Problem::in_line(&file.path, number, format!("{target} does not exist"))),
            );
        }
    }
    problems
}

/// Targets of relative links, without anchors: `[text](target)` and `[name]: target`.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let inline = line.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    let named = line.strip_prefix('[').and_then(|rest| rest.split_once("]: ")).map(|(_, target)| target);
    inline.chain(named).filter_map(|target| {
        let target = target.split_whitespace().next()?.split('#').next()?;
        let is_relative = !target.is_empty() && !target.contains("://") && !target.starts_with("mailto:");
        is_relative.then_some(target)
    })
}

/// File paths in backticks, without a line number or item after a colon.
fn paths_in_backticks(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2).filter_map(|span| {
        let path = span.split(':').next()?.trim_end_matches('/');
        let is_path_character = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
        let is_path =
            path.contains('/') && !path.starts_with(['/', '.']) && path.chars().all(is_path_character);
        (is_path && CHECKED.iter().any(|extension| path.ends_with(extension))).then_some(path)
    })
}

/// The path from the root of `target`, which is relative to `directory`; `None` if it is outside the repository.
fn resolve(directory: &str, target: &str) -> Option<String> {
    if target.starts_with('/') {
        return None;
    }
    let mut parts: Vec<&str> = directory.split('/').filter(|part| !part.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        let exists = |path: &str| ["docs", "docs/STYLE.md", "a/src/lib.rs", "README.md"].contains(&path);
        problems(&[TextFile::sample(path, text)], exists).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn dead_links_are_found() {
        assert_eq!(
            found("docs/A.md", "[ok](STYLE.md#top) [up](../README.md)\n[no](NOPE.md) [out](../../x.md)"),
            ["docs/A.md:2: NOPE.md does not exist", "docs/A.md:2: ../../x.md does not exist"]
        );
        assert_eq!(
            found("README.md", "[web](https://example.org/a.md) [here](#try-it) [docs](docs/)"),
            [""; 0]
        );
        assert_eq!(found("README.md", "[style]: docs/STYL.md").len(), 1);
    }

    #[test]
    fn dead_paths_are_found_outside_code_blocks() {
        assert_eq!(
            found(
                "docs/A.md",
                "`a/src/lib.rs`, `a/src/lib.rs:12`, `a/src/gone.rs::Type`, `x/*.rs`, `Cargo.toml`"
            ),
            ["docs/A.md:1: a/src/gone.rs does not exist"]
        );
        assert_eq!(found("docs/A.md", "```\n`a/src/gone.rs`\n```\n"), [""; 0]);
        assert_eq!(found("agent/NOTES.md", "`a/src/gone.rs`"), [""; 0]);
    }
}
