//! The expressions that Rust's parser accepts and RE2 rejects. Envoy would reject all routes for
//! one of them.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{
    Ast, ClassSet, ClassSetBinaryOpKind, ClassSetItem, ClassUnicode, ClassUnicodeKind, Flag, Flags,
    FlagsItemKind, GroupKind, HexLiteralKind, Literal, LiteralKind, RepetitionKind,
    RepetitionRange,
};

/// RE2's limit for a count, and for the product of nested counts.
const MAX_REPETITIONS: u32 = 1_000;
/// The Unicode classes of RE2 that are no scripts.
const CATEGORIES: &str = "Any C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";

/// Returns what RE2 does not support.
pub(super) fn check(pattern: &str) -> Result<(), String> {
    let ast = Parser::new()
        .parse(pattern)
        .map_err(|error| error.kind().to_string())?;
    Ok(expression(&ast, MAX_REPETITIONS)?)
}

/// `repetitions` is the count that the enclosing repetitions leave. The parser limits the depth.
fn expression(ast: &Ast, repetitions: u32) -> Result<(), &'static str> {
    let all = |asts: &[Ast]| asts.iter().try_for_each(|ast| expression(ast, repetitions));

    match ast {
        Ast::Empty(_) | Ast::Dot(_) | Ast::Assertion(_) | Ast::ClassPerl(_) => Ok(()),
        Ast::Flags(set) => flags(&set.flags),
        Ast::Literal(character) => literal(character),
        Ast::ClassUnicode(class) => unicode_class(class),
        Ast::ClassBracketed(class) => class_set(&class.kind),
        Ast::Alternation(alternation) => all(&alternation.asts),
        Ast::Concat(concat) => all(&concat.asts),
        Ast::Group(group) => {
            match &group.kind {
                GroupKind::NonCapturing(set) => flags(set)?,
                GroupKind::CaptureName { name, .. }
                    if !name.name.chars().all(|c| c.is_alphanumeric() || c == '_') =>
                {
                    return Err("the name of a group can have only letters, digits and _");
                }
                _ => {}
            }

            expression(&group.ast, repetitions)
        }
        Ast::Repetition(repetition) => {
            if matches!(*repetition.ast, Ast::Repetition(_)) {
                return Err("a repetition cannot follow another one; put the first into a group");
            }

            let count = match repetition.op.kind {
                RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) => count,
                _ => 1,
            };

            if count > repetitions {
                return Err("a count, or the product of nested counts, is above 1000");
            }

            expression(&repetition.ast, repetitions / count.max(1))
        }
    }
}

fn flags(flags: &Flags) -> Result<(), &'static str> {
    let is_unknown = |kind: &FlagsItemKind| {
        matches!(
            kind,
            FlagsItemKind::Flag(Flag::Unicode | Flag::CRLF | Flag::IgnoreWhitespace)
        )
    };

    if flags.items.iter().any(|item| is_unknown(&item.kind)) {
        Err("the flags are i, m, s and U")
    } else {
        Ok(())
    }
}

/// Envoy lets RE2 match bytes.
fn literal(literal: &Literal) -> Result<(), &'static str> {
    match &literal.kind {
        LiteralKind::HexFixed(kind) | LiteralKind::HexBrace(kind)
            if *kind != HexLiteralKind::X || u8::try_from(literal.c).is_err() =>
        {
            Err(r"an escaped character must be a byte, such as \xFF")
        }
        _ => Ok(()),
    }
}

/// RE2 reads Rust's operators as characters, so `--` forms a range.
fn class_set(set: &ClassSet) -> Result<(), &'static str> {
    match set {
        ClassSet::Item(item) => class_item(item),
        ClassSet::BinaryOp(operation) if operation.kind == ClassSetBinaryOpKind::Difference => {
            Err("escape -- in a class")
        }
        ClassSet::BinaryOp(operation) => [&operation.lhs, &operation.rhs]
            .into_iter()
            .try_for_each(|set| class_set(set)),
    }
}

fn class_item(item: &ClassSetItem) -> Result<(), &'static str> {
    match item {
        ClassSetItem::Empty(_) | ClassSetItem::Ascii(_) | ClassSetItem::Perl(_) => Ok(()),
        ClassSetItem::Literal(character) => literal(character),
        ClassSetItem::Range(range) => [&range.start, &range.end].into_iter().try_for_each(literal),
        ClassSetItem::Unicode(class) => unicode_class(class),
        ClassSetItem::Bracketed(class) => class_set(&class.kind),
        ClassSetItem::Union(union) => union.items.iter().try_for_each(class_item),
    }
}

fn unicode_class(class: &ClassUnicode) -> Result<(), &'static str> {
    let is_category = |name: &str| CATEGORIES.split(' ').any(|category| category == name);
    let is_known = match &class.kind {
        ClassUnicodeKind::OneLetter(letter) => is_category(&letter.to_string()),
        ClassUnicodeKind::Named(name) => is_category(name) || is_script(name),
        ClassUnicodeKind::NamedValue { .. } => false,
    };

    if is_known {
        Ok(())
    } else {
        Err("a Unicode class must be a category such as Lu, or a script such as Greek")
    }
}

/// RE2 knows only the long name of a script, with capital initials. Its code has four letters, like
/// `Grek`.
fn is_script(name: &str) -> bool {
    const LONG_NAMES_WITH_FOUR_LETTERS: [&str; 8] = [
        "Ahom", "Cham", "Kawi", "Lisu", "Miao", "Modi", "Newa", "Thai",
    ];

    let is_capitalized = |word: &str| {
        let mut letters = word.chars();
        letters
            .next()
            .is_some_and(|first| first.is_ascii_uppercase())
            && letters.all(|letter| letter.is_ascii_lowercase())
    };

    let is_long = name.len() != 4 || LONG_NAMES_WITH_FOUR_LETTERS.contains(&name);
    is_long
        && name.split('_').all(is_capitalized)
        && regex_syntax::parse(&format!(r"\p{{sc={name}}}")).is_ok()
}

#[cfg(test)]
mod tests {
    use crate::Pattern;

    #[test]
    fn pattern_has_only_the_syntax_of_re2() {
        for valid in [
            "/[a-z]{1,1000}",
            "(a{10}){100}",
            "(?i)a|(?P<id>b+)?",
            r"\x41\/[\d[:alpha:]-]",
            r"\pL\p{Greek}\P{Lu}",
            "(a*)*",
        ] {
            assert_eq!(Pattern::try_from(valid.to_owned()).err(), None, "{valid}");
        }

        for invalid in [
            "/[a-z]{1,1024}",
            "(a{40}){40}",
            "a)(b",
            "a**",
            "a{2}{3}",
            "(?x)a",
            r"\u0041",
            r"\x{100}",
            r"\p{Letter}",
            r"\p{Grek}",
            "[a--b]",
        ] {
            assert!(Pattern::try_from(invalid.to_owned()).is_err(), "{invalid}");
        }
    }
}
