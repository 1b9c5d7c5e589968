//! Finds values in JSON, and returns their text unchanged. The plugin cannot use a library (see
//! `build.rs`).

/// The elements of an array, or the keys and values of an object in turn. `None` for other values,
/// and for incomplete text.
pub(crate) fn parts(text: &str) -> Option<Vec<&str>> {
    let inner = text
        .trim()
        .strip_prefix(['{', '['])?
        .strip_suffix(['}', ']'])?;
    let mut depth = 0_i64;
    let mut is_in_string = false;
    let mut is_escaped = false;

    let is_separator = |character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            ',' | ':' => return depth == 0,
            _ => {}
        }

        false
    };

    let parts = inner
        .split(is_separator)
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .collect();

    if depth == 0 && !is_in_string {
        Some(parts)
    } else {
        None
    }
}

/// The value of a key of an object.
pub(crate) fn member<'a>(object: &'a str, key: &str) -> Option<&'a str> {
    let parts = parts(object)?;
    let mut pairs = parts.as_chunks().0.iter();
    pairs
        .find(|[name, _]| unquote(name) == Some(key))
        .map(|[_, value]| *value)
}

/// The same for a string, without its quotes. Escapes remain.
pub(crate) fn string<'a>(object: &'a str, key: &str) -> Option<&'a str> {
    unquote(member(object, key)?)
}

fn unquote(text: &str) -> Option<&str> {
    text.strip_prefix('"')?.strip_suffix('"')
}
