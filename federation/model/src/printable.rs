//! Makes the text of files and peers safe for a terminal and a log.

use std::borrow::Cow;
use std::fmt::Write;

/// The text as one line. Line breaks, other control characters and the characters that reorder text
/// become escape sequences of JSON, so a JSON text keeps its value.
pub fn line(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }

    let mut escaped = String::new();
    for character in text.chars() {
        if character == '\n' {
            escaped.push_str("\\n");
        } else if needs_escape(character) {
            // Writing to a String cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Like [`line()`], but keeps the line breaks.
pub fn lines(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

fn needs_escape(character: char) -> bool {
    match character {
        '\t' => false,
        // Unicode's separators of lines and paragraphs, and its bidirectional controls.
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => character.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "é\t\x1b[2J\r\n\u{9b}\u{202e}x";

    #[test]
    fn controls_are_escaped() {
        assert_eq!(line(HOSTILE), "é\t\\u001b[2J\\u000d\\n\\u009b\\u202ex");
        assert_eq!(lines("a\x07\nb\n"), "a\\u0007\nb\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let json = serde_json::to_string(HOSTILE).unwrap();
        let read: String = serde_json::from_str(&line(&json)).unwrap();
        assert_eq!(read, HOSTILE);
    }
}
