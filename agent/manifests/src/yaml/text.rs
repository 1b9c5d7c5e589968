//! The text of a file, and the JSON objects in it.

use std::borrow::Cow;

use agent_objects::source_state::Reason;
use federation_trust::pem::decode_utf16;
use serde::de::IgnoredAny;

use super::{Diagnostic, Position};
use crate::limits::MAX_DOCUMENTS;

/// Decodes UTF-8, or UTF-16 with a byte order mark.
pub(super) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Diagnostic> {
    match decode_utf16(bytes) {
        Some(text) => text
            .map(Cow::Owned)
            .map_err(|before| not_text("is not UTF-16 text", &before)),
        None => utf8(bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes)),
    }
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, Diagnostic> {
    let text = str::from_utf8(bytes);
    text.map(Cow::Borrowed).map_err(|error| {
        let valid = bytes.get(..error.valid_up_to()).unwrap_or_default();
        not_text("is not UTF-8 text", &String::from_utf8_lossy(valid))
    })
}

/// An error behind the text `before`.
fn not_text(message: &str, before: &str) -> Diagnostic {
    let line = before.rsplit('\n').next().unwrap_or_default();
    let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX).saturating_add(1);
    let position = Position {
        line: number(newlines(before)),
        column: number(line.chars().count()),
    };

    Diagnostic {
        reason: Reason::NotText,
        position: Some(position),
        field: None,
        message: message.to_owned(),
    }
}

fn newlines(text: &str) -> usize {
    text.bytes().filter(|byte| *byte == b'\n').count()
}

/// The objects of a JSON text that has several without a separator, as `kubectl` reads them, each
/// with the number of lines before it. `None` for all other texts, and for too many objects: the
/// YAML parser then reports the second one.
pub(super) fn json_objects(text: &str) -> Option<Vec<(u64, &str)>> {
    if !text.trim_start().starts_with('{') {
        return None;
    }

    let mut objects = Vec::new();
    let mut begin = 0;
    let mut line = 0;
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();

    while let Some(object) = stream.next() {
        object.ok()?;
        if objects.len() == MAX_DOCUMENTS {
            return None;
        }
        let part = text.get(begin..stream.byte_offset())?;
        objects.push((line, part));
        line += u64::try_from(newlines(part)).unwrap_or(0);
        begin = stream.byte_offset();
    }

    if objects.len() > 1 {
        Some(objects)
    } else {
        None
    }
}
