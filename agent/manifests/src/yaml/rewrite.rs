//! Writes documents, so that kubectl reads the same values.

use serde_json::Value;
use serde_saphyr::SerializeError;

use super::{Node, text};

/// The lines from one separator of documents to the next.
#[derive(Debug, Default)]
struct Part {
    text: String,
    /// The number of the last line.
    last_line: u64,
}

/// A document as YAML.
pub fn to_text(document: &Value) -> Result<String, SerializeError> {
    // kubectl rejects some block scalars, such as one that begins with a tab.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(document, options)
}

/// The text of a file with new values for its [documents](super::documents). A document whose value
/// is unchanged keeps its text and its comments.
pub fn rewrite(file: &[u8], documents: &[(Node, Value)]) -> Result<String, SerializeError> {
    // The file has documents, so it is text.
    let text = text::decode(file).unwrap_or_default();

    let mut rewritten = String::new();
    let mut remaining = documents;
    for part in split(&text) {
        let count = remaining.partition_point(|(read, _)| read.position.line <= part.last_line);
        let (of_part, rest) = remaining.split_at(count);
        remaining = rest;

        if of_part.iter().all(|(read, value)| read.to_json() == *value) {
            rewritten.push_str(&part.text);
            continue;
        }

        // JSON objects need no separator, so a part can have several documents.
        for (_, value) in of_part {
            if !rewritten.is_empty() {
                rewritten.push_str("---\n");
            }
            rewritten.push_str(&to_text(value)?);
        }
    }
    Ok(rewritten)
}

fn split(text: &str) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut part = Part::default();
    let mut number = 0;
    for line in text.split_inclusive('\n') {
        if is_separator(line) {
            parts.push(std::mem::take(&mut part));
        }

        part.text.push_str(line);
        // The parser also counts a carriage return without a line feed as a line.
        let content = line.strip_suffix("\r\n").unwrap_or(line);
        number += content.split('\r').count() as u64;
        part.last_line = number;
    }

    // A last part without a limit gets all remaining documents.
    part.last_line = u64::MAX;
    parts.push(part);
    parts
}

fn is_separator(line: &str) -> bool {
    line.strip_prefix("---")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']))
}
