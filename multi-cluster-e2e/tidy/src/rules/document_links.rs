//! Links and file paths in docs lead to existing files, and the anchors of links to existing
//! headings.

use std::collections::{BTreeMap, BTreeSet};

use crate::Problem;
use crate::repository::TextFile;

/// Extensions of the paths in backticks that are checked.
const CHECKED: [&str; 8] = [
    ".rs", ".py", ".proto", ".toml", ".sh", ".md", ".yaml", ".yml",
];

/// Dead relative links, anchors and paths in backticks, in `README.md`, `CONTRIBUTING.md` and below
/// `docs/`.
///
/// `exists` checks a path from the root. Code blocks are skipped: their commands may create the
/// files that they name. An anchor is checked only if its page is a Markdown file in `files`.
#[must_use]
pub fn problems(files: &[TextFile], exists: impl Fn(&str) -> bool) -> Vec<Problem> {
    let mut problems = Vec::new();
    let is_document = |path: &str| {
        ["README.md", "CONTRIBUTING.md"].contains(&path)
            || (path.starts_with("docs/") && path.ends_with(".md"))
    };
    let pages = files.iter().filter(|file| file.path.ends_with(".md"));
    let anchors_by_page: BTreeMap<&str, BTreeSet<String>> = pages
        .map(|page| (page.path.as_str(), anchors(page)))
        .collect();

    for file in files.iter().filter(|file| is_document(&file.path)) {
        let directory = file
            .path
            .rsplit_once('/')
            .map_or("", |(directory, _)| directory);

        let exists_beside = |path: &str| resolve(directory, path).is_some_and(|path| exists(&path));
        let is_alive = |link: &str| {
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            if !path.is_empty() && !exists_beside(path) {
                return false;
            }

            let page = if path.is_empty() {
                Some(file.path.clone())
            } else {
                resolve(directory, path)
            };

            let known = page.and_then(|page| anchors_by_page.get(page.as_str()));
            anchor.is_empty() || known.is_none_or(|known| known.contains(anchor))
        };

        for (number, line) in prose_lines(file) {
            let links = links(line).filter(|link| !is_alive(link));
            let paths =
                paths_in_backticks(line).filter(|path| !exists(path) && !exists_beside(path));
            problems.extend(links.chain(paths).map(|target| {
                Problem::in_line(&file.path, number, format!("{target} does not exist"))
            }));
        }
    }

    problems
}

/// Lines outside of code blocks, with their numbers.
fn prose_lines(file: &TextFile) -> Vec<(usize, &str)> {
    let mut lines = Vec::new();
    let mut in_code_block = false;
    for (number, line) in file.lines() {
        if line.trim_start().starts_with("```") {
            in_code_block = !in_code_block;
        } else if !in_code_block {
            lines.push((number, line));
        }
    }

    lines
}

/// The anchors that GitHub gives to the headings of a page. A repeated heading gets `-1`, `-2` and
/// so on.
fn anchors(page: &TextFile) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(page) {
        let Some(rest) = line.strip_prefix('#') else {
            continue;
        };
        let Some(heading) = rest.trim_start_matches('#').strip_prefix(' ') else {
            continue;
        };

        let slug = slugify(heading);
        let mut anchor = slug.clone();

        let mut repeats = 0_usize;
        while anchors.contains(&anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }

        anchors.insert(anchor);
    }

    anchors
}

/// The text of a heading in lower case, with a hyphen for each space, and no punctuation except `-`
/// and `_`.
fn slugify(heading: &str) -> String {
    let mut parts = heading.trim().split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();

    // Only the text of a link counts, not its target.
    text.extend(parts.map(|part| part.split_once(')').map_or(part, |(_, after)| after)));

    let is_kept = |c: &char| c.is_alphanumeric() || ['-', '_'].contains(c);
    text.to_lowercase()
        .replace(' ', "-")
        .chars()
        .filter(is_kept)
        .collect()
}

/// Targets of relative links, with their anchors: `[text](target)` and `[name]: target`.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let inline = line
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .map(|(target, _)| target);

    let named = line
        .strip_prefix('[')
        .and_then(|rest| rest.split_once("]: "))
        .map(|(_, target)| target);
    let targets = inline
        .chain(named)
        .filter_map(|target| target.split_whitespace().next());
    targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:"))
}

/// File paths in backticks, without a line number or item after a colon.
fn paths_in_backticks(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2).filter_map(|span| {
        let path = span.split(':').next()?.trim_end_matches('/');
        let is_path_character = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
        let is_path = path.contains('/')
            && !path.starts_with(['/', '.'])
            && path.chars().all(is_path_character);

        if is_path && CHECKED.iter().any(|extension| path.ends_with(extension)) {
            Some(path)
        } else {
            None
        }
    })
}

/// The path from the root of `target`, which is relative to `directory`; `None` if it is outside
/// the repository.
fn resolve(directory: &str, target: &str) -> Option<String> {
    if target.starts_with('/') {
        return None;
    }

    let mut parts: Vec<&str> = directory
        .split('/')
        .filter(|part| !part.is_empty())
        .collect();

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
        let exists =
            |path: &str| ["docs", "docs/STYLE.md", "a/src/lib.rs", "README.md"].contains(&path);
        problems(&[TextFile::sample(path, text)], exists)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn dead_links_are_found() {
        assert_eq!(
            found(
                "docs/A.md",
                "[ok](STYLE.md#top) [up](../README.md)\n[no](NOPE.md) [out](../../x.md)"
            ),
            [
                "docs/A.md:2: NOPE.md does not exist",
                "docs/A.md:2: ../../x.md does not exist"
            ]
        );

        assert_eq!(
            found(
                "README.md",
                "[web](https://example.org/a.md#b) [docs](docs/)"
            ),
            [""; 0]
        );
        assert_eq!(found("README.md", "[style]: docs/STYL.md").len(), 1);
    }

    #[test]
    fn dead_anchors_are_found() {
        let links = "# Top\n[a](#top) [b](B.md#limits) [c](B.md#limits-1) [d](a.rs#L1)\n\
            [e](#limits) [f](B.md#limits-2) [g](B.md#comment)";
        let headings = "# Limits\n```sh\n# comment\n```\n## Limits\n";
        let files = [
            TextFile::sample("docs/A.md", links),
            TextFile::sample("docs/B.md", headings),
        ];

        let found: Vec<String> = problems(&files, |_| true)
            .iter()
            .map(ToString::to_string)
            .collect();

        assert_eq!(
            found,
            [
                "docs/A.md:3: #limits does not exist",
                "docs/A.md:3: B.md#limits-2 does not exist",
                "docs/A.md:3: B.md#comment does not exist",
            ]
        );
    }

    #[test]
    fn anchors_follow_the_rule_of_github() {
        assert_eq!(
            slugify("Istio's `no_leader`: 0.2 & east-west"),
            "istios-no_leader-02--east-west"
        );
        assert_eq!(
            slugify("Use [the chart](helm.md#values) (optional) "),
            "use-the-chart-optional"
        );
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
