//! Adds the stub zone to a Corefile and removes it. The other text does not change:
//! `remove_block(insert_block(text))` equals `text`.
//!
//! A server block for the zone is ours if it has the content of the stub zone, or follows our
//! marker. Corefile migrations, as in `kubeadm upgrade`, drop comments. Releases before 0.3
//! recognize only the markers.

use std::net::Ipv4Addr;
use std::ops::Range;

use super::block::{Listen, ZONE, stub_zone};
use super::corefile::{Token, find_zone, has_braces, tokenize, zone_blocks};

/// Start of the line before the block.
const BEGIN: &str = "# BEGIN isthmus";
/// Start of the line after the block.
const END: &str = "# END isthmus";
/// Part of the Corefile: a change of this text would rewrite the Corefile of every cluster.
const BEGIN_LINE: &str = "# BEGIN isthmus: names of the other clusters, kept by isthmus-agent; edit outside of these lines";

/// A Corefile that the operator must change first.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CorefileError {
    /// A quote is not closed.
    #[error("line {line}: the quote is not closed; correct the Corefile first")]
    OpenQuote {
        /// The line, from 1.
        line: usize,
    },
    /// The numbers of `{` and `}` differ.
    #[error("line {line}: the braces do not match; correct the Corefile first")]
    Braces {
        /// The line, from 1.
        line: usize,
    },
    /// The Corefile is a single server block without braces, so no other block can be added.
    #[error(
        "the Corefile is a single server block without braces, so no other block can be added; \
         write it as `. {{ ... }}` first"
    )]
    NoBraces,
    /// The Corefile already serves the zone.
    #[error(
        "line {line}: {token:?} already serves clusterset.local; remove that block to let Isthmus serve these names, or \
         leave CoreDNS as it is"
    )]
    Taken {
        /// The line, from 1.
        line: usize,
        /// The token with the zone.
        token: String,
    },
}

/// Adds `block` with its markers to the Corefile: in place of an existing one, else at the end.
/// Line endings are those of the Corefile. An existing block that differs only in comments and
/// white space stays, so that the agent does not compete with a tool that formats the Corefile.
///
/// # Errors
/// [`CorefileError`] if the operator must change the Corefile first.
pub(super) fn insert_block(corefile: &str, block: &str) -> Result<String, CorefileError> {
    let tokens = tokenize(corefile)?;
    let existing = find_block(corefile, &tokens);
    let own = existing.as_ref().map_or(&[][..], |(own, _)| own);

    let others: Vec<Token> = tokens
        .iter()
        .filter(|token| !own.contains(token))
        .cloned()
        .collect();
    if let Some(token) = find_zone(&others) {
        return Err(CorefileError::Taken {
            line: token.line,
            token: token.text.clone(),
        });
    }

    if own
        .iter()
        .map(|token| &token.text)
        .eq(tokenize(block)?.iter().map(|token| &token.text))
    {
        return Ok(corefile.to_owned());
    }

    if !has_braces(&others) {
        return Err(CorefileError::NoBraces);
    }

    let end = if corefile.lines().next().is_some() && corefile.contains("\r\n") {
        "\r\n"
    } else {
        "\n"
    };

    let mut lines = vec![BEGIN_LINE];
    lines.extend(block.trim_end().lines());
    lines.push(END);

    let new = lines.join(end);
    Ok(match existing {
        Some((_, range)) => {
            let before = corefile.get(..range.start);
            let old = corefile.get(range.clone());
            let without_newline = old.is_some_and(|old| !old.ends_with('\n'));
            let after = corefile.get(range.end..).unwrap_or("");

            format!(
                "{}{new}{}{after}",
                before.unwrap_or(""),
                if without_newline { "" } else { end }
            )
        }
        // If the Corefile does not end with a newline, the block does not either. By this
        // `remove_block` knows that the newline before the block was added.
        None if corefile.is_empty() || corefile.ends_with('\n') => format!("{corefile}{new}{end}"),
        None => format!("{corefile}{end}{new}"),
    })
}

/// Removes our block from the Corefile, if there is one.
///
/// # Errors
/// If the Corefile mentions the zone and is invalid.
pub(super) fn remove_block(corefile: &str) -> Result<String, CorefileError> {
    let tokens = if corefile.contains(ZONE) {
        tokenize(corefile)?
    } else {
        Vec::new()
    };
    let Some((_, range)) = find_block(corefile, &tokens) else {
        return Ok(corefile.to_owned());
    };

    let mut before = corefile.get(..range.start).unwrap_or("");
    let after = corefile.get(range.end..).unwrap_or("");

    let block = corefile.get(range).unwrap_or("");
    if after.is_empty() && !block.ends_with('\n') {
        before = before.strip_suffix('\n').unwrap_or(before);
        before = before.strip_suffix('\r').unwrap_or(before);
    }

    Ok(format!("{before}{after}"))
}

/// The line of the first server block for the zone.
pub(super) fn remaining_block(corefile: &str) -> Option<usize> {
    let tokens = tokenize(corefile).ok()?;
    let block = zone_blocks(&tokens).next()?;
    block.first().map(|key| key.line)
}

/// The tokens of our block, and the byte range of its lines with the markers next to it.
fn find_block<'a>(corefile: &str, tokens: &'a [Token]) -> Option<(&'a [Token], Range<usize>)> {
    let lines: Vec<&str> = corefile.split_inclusive('\n').collect();
    let has_marker = |index: usize, marker| {
        lines
            .get(index)
            .is_some_and(|line| line.trim().starts_with(marker))
    };

    let offset = |index: usize| {
        lines
            .iter()
            .take(index)
            .map(|line| line.len())
            .sum::<usize>()
    };

    zone_blocks(tokens).find_map(|block| {
        // Indexes from 0: the first line of the block, and the line after it.
        let start = block.first()?.line - 1;
        let end = block.last()?.line;
        let is_marked = start > 0 && has_marker(start - 1, BEGIN);
        let range =
            offset(start - usize::from(is_marked))..offset(end + usize::from(has_marker(end, END)));

        if is_marked || is_stub_zone(block) {
            Some((block, range))
        } else {
            None
        }
    })
}

/// Whether a server block equals the stub zone, apart from its port and addresses.
fn is_stub_zone(block: &[Token]) -> bool {
    let model = stub_zone(
        Ipv4Addr::UNSPECIFIED.into(),
        &Listen {
            port: 53,
            bind: String::new(),
        },
    );
    tokenize(&model).is_ok_and(|model| fixed_words(&model) == fixed_words(block))
}

/// The words of a server block without its key, the plugin `bind`, and the upstream.
fn fixed_words(block: &[Token]) -> Vec<&str> {
    let lines = block
        .get(1..)
        .unwrap_or_default()
        .chunk_by(|one, other| one.line == other.line);

    let fixed = lines.flat_map(|line| match line {
        [plugin, ..] if plugin.text == "bind" => &[],
        [plugin, _, _] if plugin.text == "forward" => line.get(..2).unwrap_or_default(),
        _ => line,
    });
    fixed.map(|token| token.text.as_str()).collect()
}
