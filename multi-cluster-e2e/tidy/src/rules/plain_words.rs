//! Sources and docs name components ("the agent", "an operator") instead of using indefinite
//! pronouns for people, and use the terms of the field in American spelling.

use crate::Problem;
use crate::repository::TextFile;

/// Rejected words. `concat!` keeps this file from matching.
const REJECTED: [&str; 10] = [
    concat!("who", "ever"),
    concat!("whom", "ever"),
    concat!("some", "body"),
    concat!("some", "one"),
    concat!("no", "body"),
    concat!("no", " one"),
    concat!("every", "body"),
    concat!("every", "one"),
    concat!("any", "body"),
    concat!("any", "one"),
];

/// Rejected text in lower case, and what to write instead.
const REPLACED: [(&str, &str); 8] = [
    (concat!("/// mo", "st "), "Maximum number of"),
    (concat!("the o", "wn "), "the local"),
    (concat!("plain", " text"), "plaintext"),
    (concat!("who may", " call"), "authorization"),
    (concat!("catalo", "gue"), "catalog"),
    (concat!("behavio", "ur"), "behavior"),
    (concat!("authori", "se"), "authorize"),
    (concat!("seriali", "s"), "serialize"),
];

/// Lines with a rejected word, in text or as a part of an identifier. Licenses, lock files and
/// generated code are not checked, nor names in `#[serde(..)]`, which are part of file formats.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files.iter().filter(|file| {
        !file.is_generated() && !file.path.ends_with("LICENSE") && !file.path.ends_with(".lock")
    }) {
        for (number, line) in file
            .lines()
            .filter(|(_, line)| !line.trim_start().starts_with("#[serde("))
        {
            let found = REJECTED.iter().filter(|word| contains_word(line, word));
            problems.extend(found.map(|word| {
                Problem::in_line(
                    &file.path,
                    number,
                    format!("`{word}`: name the component or the role"),
                )
            }));

            let lower = line.to_ascii_lowercase();
            problems.extend(
                REPLACED
                    .iter()
                    .filter(|(text, _)| lower.contains(text))
                    .map(|(text, term)| {
                        Problem::in_line(&file.path, number, format!("`{text}`: write `{term}`"))
                    }),
            );
        }
    }

    problems
}

/// Whether `line` contains `word` in any case. Words end at `_`, and where an identifier in camel
/// case goes on with a capital letter.
fn contains_word(line: &str, word: &str) -> bool {
    line.to_ascii_lowercase()
        .match_indices(word)
        .any(|(start, _)| {
            let Some((before, rest)) = line.split_at_checked(start) else {
                return false;
            };
            let Some((found, after)) = rest.split_at_checked(word.len()) else {
                return false;
            };

            let starts_word = !before.ends_with(char::is_alphabetic)
                || (before.ends_with(char::is_lowercase) && found.starts_with(char::is_uppercase));
            let ends_word = !after.starts_with(char::is_alphabetic)
                || (found.ends_with(char::is_lowercase) && after.starts_with(char::is_uppercase));
            starts_word && ends_word
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_words_are_found() {
        let some = REJECTED[2];
        let no = REJECTED[4];
        let capital = format!("S{}", &some[1..]);

        for line in [
            format!("// It tells {some}."),
            format!("{capital} calls"),
            some.to_uppercase(),
            format!("fn {no}_answers() {{}}"),
            format!("struct {capital}Else;"),
            format!("let is{capital} = 1;"),
            format!("{}rules.", REPLACED[0].0.to_uppercase()),
        ] {
            let found = problems(&[TextFile::sample("docs/a.md", &format!("# Title\n{line}\n"))]);
            assert_eq!(
                found.iter().map(|problem| problem.line).collect::<Vec<_>>(),
                [Some(2)],
                "{line}"
            );
        }
    }

    #[test]
    fn other_words_and_exempt_files_are_accepted() {
        let word = REJECTED[3];
        let attribute = format!("    #[serde(rename = \"{word}\")]");
        let samples = [
            TextFile::sample("a/src/a.rs", &format!("{word}s trouble{word}\n{attribute}")),
            TextFile::sample("a/src/gen/a.rs", word),
            TextFile::sample("LICENSE", word),
            TextFile::sample("Cargo.lock", word),
        ];
        assert_eq!(problems(&samples), []);
    }
}
