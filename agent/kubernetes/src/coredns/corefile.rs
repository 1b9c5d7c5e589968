//! A minimal parser for a Corefile: its tokens and its server blocks.
//!
//! The grammar is that of CoreDNS' `caddyfile` lexer. White space separates tokens. A token that
//! begins with `"` ends at the next `"` without a `\` before it. `#` at the beginning of a token
//! starts a comment. `{` and `}` are braces only if they are separate tokens.

use super::block::{Listen, ZONE};
use super::edit::CorefileError;

/// A token of a Corefile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Token {
    /// The text, without quotes.
    pub(super) text: String,
    /// The line, from 1.
    pub(super) line: usize,
    /// The number of open braces around the token. A brace counts as outside of its own block.
    pub(super) depth: usize,
}

/// Splits a Corefile into tokens.
pub(super) fn tokenize(corefile: &str) -> Result<Vec<Token>, CorefileError> {
    let mut tokens = Vec::new();
    let mut line = 1_usize;
    let mut depth = 0_usize;

    let mut chars = corefile
        .strip_prefix('\u{feff}')
        .unwrap_or(corefile)
        .chars()
        .peekable();

    while let Some(char) = chars.next() {
        match char {
            '\n' => line += 1,
            char if char.is_whitespace() => {}
            '#' => while chars.next_if(|char| *char != '\n').is_some() {},
            _ => {
                let start = line;
                let quoted = char == '"';
                let mut text = String::new();

                if quoted {
                    let mut escaped = false;
                    loop {
                        let char = chars
                            .next()
                            .ok_or(CorefileError::OpenQuote { line: start })?;
                        line += usize::from(char == '\n');

                        match char {
                            '"' if !escaped => break,
                            '\\' if !escaped => escaped = true,
                            char => {
                                text.push(char);
                                escaped = false;
                            }
                        }
                    }
                } else {
                    text.push(char);
                    while let Some(char) = chars.next_if(|char| !char.is_whitespace()) {
                        text.push(char);
                    }
                }

                if !quoted && text == "}" {
                    depth = depth.checked_sub(1).ok_or(CorefileError::Braces { line })?;
                }

                tokens.push(Token {
                    text,
                    line: start,
                    depth,
                });

                if !quoted && tokens.last().is_some_and(|token| token.text == "{") {
                    depth += 1;
                }
            }
        }
    }

    if depth > 0 {
        return Err(CorefileError::Braces { line });
    }

    Ok(tokens)
}

/// The tokens of each server block whose only key is the zone, from the key to the closing brace.
/// Blocks that share a line with another block are left out.
pub(super) fn zone_blocks(tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    (0..tokens.len()).filter_map(|start| {
        let (before, rest) = tokens.split_at_checked(start)?;
        let [key, brace, body @ ..] = rest else {
            return None;
        };

        let is_only_key = before
            .last()
            .is_none_or(|last| last.line < key.line && !last.text.ends_with(','));
        if key.depth > 0 || !is_only_key || brace.text != "{" || zone(&key.text) != ZONE {
            return None;
        }

        let (block, after) =
            rest.split_at_checked(body.iter().position(|token| token.depth == 0)? + 3)?;
        let last_line = block.last()?.line;
        if after.first().is_none_or(|next| next.line > last_line) {
            Some(block)
        } else {
            None
        }
    })
}

/// The first token that contains the zone or a subdomain of it, as key of a server block or
/// argument of a plugin.
pub(super) fn find_zone(tokens: &[Token]) -> Option<&Token> {
    tokens.iter().find(|token| is_in_zone(&token.text))
}

/// Whether a name or the key of a server block is the zone or a subdomain of it.
pub(super) fn is_in_zone(key: &str) -> bool {
    zone(key)
        .strip_suffix(ZONE)
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Whether the server blocks have braces. A Corefile with a single block may omit them.
pub(super) fn has_braces(tokens: &[Token]) -> bool {
    tokens.is_empty()
        || tokens
            .iter()
            .any(|token| token.text == "{" && token.depth == 0)
}

/// Whether CoreDNS reloads a changed Corefile.
pub(super) fn has_reload(corefile: &str) -> bool {
    tokenize(corefile).is_ok_and(|tokens| {
        let mut lines = tokens.chunk_by(|one, other| one.line == other.line);
        lines.any(|line| {
            line.first()
                .is_some_and(|first| first.text == "reload" && first.depth == 1)
        })
    })
}

/// Whether the Corefile imports server blocks from files `*.server`. Providers that manage the
/// Corefile themselves do so, and take these files from the ConfigMap `coredns-custom`.
#[must_use]
pub(super) fn imports_custom_servers(corefile: &str) -> bool {
    tokenize(corefile).is_ok_and(|tokens| {
        let outside = tokens
            .iter()
            .filter(|token| token.depth == 0)
            .map(|token| token.text.as_str());
        let mut pairs = outside.clone().zip(outside.skip(1));
        pairs.any(|(first, second)| first == "import" && second.ends_with("*.server"))
    })
}

/// The listeners of the server block for all names, which pods use. The default port is 53.
pub(super) fn listen(corefile: &str) -> Listen {
    let tokens = tokenize(corefile).unwrap_or_default();
    let port = |key: &Token| {
        let (_, key) = key.text.split_once("://").unwrap_or(("", &key.text));
        key.trim_end_matches(',').strip_prefix(".:")?.parse().ok()
    };

    let keys = || {
        tokens
            .iter()
            .enumerate()
            .filter(|(_, token)| token.depth == 0)
    };

    let found = keys().find_map(|(index, key)| Some((index, port(key)?)));
    let (start, port) = found.unwrap_or((0, 53));
    let block = tokens
        .iter()
        .skip(start)
        .skip_while(|token| token.depth == 0);

    let block: Vec<&Token> = block.take_while(|token| token.depth > 0).collect();
    let mut lines = block.chunk_by(|one, other| one.line == other.line);
    let bind = lines.find_map(|line| match line {
        [first, arguments @ ..] if first.text == "bind" && first.depth == 1 => Some(arguments),
        _ => None,
    });

    let bind = bind
        .into_iter()
        .flatten()
        .map(|argument| argument.text.as_str())
        .collect::<Vec<_>>()
        .join(" ");
    Listen { port, bind }
}

/// The zone of a key: `clusterset.local` for `dns://Clusterset.Local.:53,`.
fn zone(key: &str) -> String {
    let key = key.trim_end_matches(',');
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let key = match key.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => key,
    };
    key.trim_end_matches('.').to_ascii_lowercase()
}
