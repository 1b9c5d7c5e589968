//! The guides and runbooks work as printed.

mod by_hand;
mod commands;
mod envoy;

use std::path::{Path, PathBuf};

/// The root of the repository.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The files that a guide prints, by name. Each begins with a comment that names it.
fn files(guide: &str) -> anyhow::Result<Vec<(String, String)>> {
    let text = std::fs::read_to_string(root().join(guide))?;
    let files = code_blocks(&text).into_iter().filter_map(|(_, body)| {
        let name = body.lines().next()?.strip_prefix("# ")?.to_owned();
        Some((name, body))
    });
    Ok(files.collect())
}

/// The code blocks of a Markdown text with their language, which is empty for commands.
fn code_blocks(text: &str) -> Vec<(String, String)> {
    let mut blocks = Vec::new();

    let mut open: Option<(String, String)> = None;
    for line in text.lines() {
        match (line.trim_start().strip_prefix("```"), &mut open) {
            (Some(language), None) => open = Some((language.to_owned(), String::new())),
            (Some(_), Some(_)) => blocks.extend(open.take()),
            (None, Some((_, body))) => {
                body.push_str(line);
                body.push('\n');
            }
            (None, None) => {}
        }
    }

    blocks
}
