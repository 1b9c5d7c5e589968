//! Invalid files and the positions of their errors.

use proptest::prelude::*;

use super::*;

fn error(text: &str) -> String {
    let error = documents(text.as_bytes()).unwrap_err();
    let position = error
        .position
        .map_or_else(|| "?".to_owned(), |at| format!("{}:{}", at.line, at.column));
    format!("{position} {}", error.message)
}

#[test]
fn syntax_error_has_position() {
    let deep = format!("{}1{}", "[".repeat(100), "]".repeat(100));
    let cases = [
        ("a: [1, 2", "1:4 unclosed bracket"),
        ("a: 1\nb:\n  - x\n c: 2\n", "4:"),
        ("a: 1\n---\nb: 1\nb: 2\n", "4:1 duplicate mapping key"),
        ("a: \"x\n", "2:1 invalid indentation"),
        ("a: *unknown\n", "1:4"),
        ("a: .nan\n", "1:4"),
        (&deep, "1:6"),
    ];

    let wrong = cases
        .into_iter()
        .map(|(text, expected)| (text, expected, error(text)));
    let wrong: Vec<_> = wrong
        .filter(|(_, expected, found)| !found.starts_with(expected))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn lines_are_counted_across_documents() {
    let documents = documents(b"# comment\na: 1\n---\n# more\nb:\n  c: [1, x]\n---\n").unwrap();
    assert_eq!(documents.len(), 2);

    let path = FieldPath::of(&["b", "c"]).index(1);
    assert_eq!(
        documents[1].position_of(&path),
        Position {
            line: 6,
            column: 10
        }
    );
    assert_eq!(path.to_string(), "b.c[1]");

    let missing = FieldPath::of(&["b", "nothing", "x"]);
    assert_eq!(
        documents[1].position_of(&missing).line,
        6,
        "the nearest ancestor"
    );
}

#[test]
fn anchor_bomb_is_rejected_and_plain_anchor_is_not() {
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let previous = format!("*a{}", level - 1);
        bomb.push_str(&format!(
            "a{level}: &a{level} [{}]\n",
            vec![previous; 9].join(", ")
        ));
    }

    assert!(
        error(&bomb).contains("anchors that multiply"),
        "{}",
        error(&bomb)
    );

    let valid = documents(b"a: &a {x: 1}\nb: *a\n").unwrap();
    assert_eq!(
        valid[0].get("b").unwrap().to_json(),
        serde_json::json!({"x": 1})
    );
}

#[test]
fn long_comment_after_a_key_is_accepted() {
    let text = format!("a:\n{}  b: 1\n", "# c: 2\n".repeat(200));
    assert_eq!(
        documents(text.as_bytes()).unwrap()[0].to_json(),
        serde_json::json!({"a": {"b": 1}})
    );
}

#[test]
fn invalid_utf8_has_position() {
    let error = documents(b"a: 1\nb: \xff\n").unwrap_err();
    assert_eq!(error.position, Some(Position { line: 2, column: 4 }));
    assert_eq!(error.message, "is not UTF-8 text");
}

#[test]
fn utf16_and_byte_order_marks_are_accepted() {
    let text = "# ü\na: 1\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        std::iter::once(0xFEFF)
            .chain(text.encode_utf16())
            .flat_map(unit)
            .collect()
    };

    for bytes in [
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        format!("\u{feff}{text}").into_bytes(),
    ] {
        assert_eq!(
            documents(&bytes).unwrap()[0].to_json(),
            serde_json::json!({"a": 1})
        );
    }

    let error = documents(&[0xFF, 0xFE, b'a', 0, b'\n', 0, 0, 0xD8]).unwrap_err();
    assert_eq!(
        (error.message.as_str(), error.position.unwrap().line),
        ("is not UTF-16 text", 2)
    );
}

#[test]
fn json_objects_need_no_separator() {
    let found = documents(b"{\"a\": 1}\n{\n \"b\": [2]\n} {\"c\": 3}\n").unwrap();
    let json: Vec<_> = found.iter().map(Node::to_json).collect();
    assert_eq!(
        json,
        [
            serde_json::json!({"a": 1}),
            serde_json::json!({"b": [2]}),
            serde_json::json!({"c": 3})
        ]
    );

    assert_eq!(found[1].position_of(&FieldPath::of(&["b"])).line, 3);
    assert_eq!(
        error("{\"a\": 1}\n{\"b\": 1, \"b\": 2}\n")
            .split(':')
            .next(),
        Some("2")
    );
}

#[test]
fn scalars_have_the_types_of_kubernetes() {
    let text = "{a: 1, b: '1', c: yes, d: 'no', e: 1.5, f: ~, g: 0x10, h: 1e3, i: 0400, on: 0}";
    let expected = serde_json::json!({
        "a": 1, "b": "1", "c": true, "d": "no", "e": 1.5, "f": null, "g": 16, "h": 1000.0,
        "i": 256, "true": 0,
    });
    assert_eq!(documents(text.as_bytes()).unwrap()[0].to_json(), expected);
}

#[test]
fn numbers_as_keys_have_the_text_of_kubectl() {
    let keys = &documents(b"{08: a, 1e3: b, 1.50: c}").unwrap()[0];
    assert_eq!(keys.keys(), ["8", "1000", "1.5"]);
}

#[test]
fn aliases_of_a_long_text_are_rejected() {
    let aliases = ["*a"; 130].join(",");
    let text = format!("a: &a {}\nb: [{aliases}]\n", "x".repeat(1 << 20));
    assert!(error(&text).contains("anchors that multiply"));
}

#[test]
fn each_of_many_documents_can_have_anchors() {
    let text = "---\na: &labels {app: web}\nb: *labels\nc: {<<: *labels}\n".repeat(2_000);
    assert_eq!(documents(text.as_bytes()).unwrap().len(), 2_000);
}

#[test]
fn rewrite_changes_only_the_documents_with_new_values() {
    let cases = [
        (
            "# x\r\na: 0400 # y\r\n---\r\nb: 1\r\n--- # z\r\n---\nc: |\n  ---\n",
            "# x\r\na: 0400 # y\r\n---\nb: 2\n--- # z\r\n---\nc: |\n  ---\n",
        ),
        (
            "a: 1\rc: 1\rd: 1\re: 1\n---\nb: 1\n---\nf: 01",
            "a: 1\rc: 1\rd: 1\re: 1\n---\nb: 2\n---\nf: 01",
        ),
        ("{\"a\": 1}\n{\"b\": 1}", "a: 1\n---\nb: 2\n"),
    ];

    for (text, expected) in cases {
        let mut changed = Vec::new();
        for read in documents(text.as_bytes()).unwrap() {
            let mut value = read.to_json();
            if let Some(field) = value.get_mut("b") {
                *field = 2.into();
            }
            changed.push((read, value));
        }
        assert_eq!(rewrite(text.as_bytes(), &changed).unwrap(), expected);
    }
}

#[test]
fn too_many_documents_are_rejected() {
    assert!(documents("a: 1\n---\n".repeat(limits::MAX_DOCUMENTS + 1).as_bytes()).is_err());
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = documents(&bytes);
    }

    #[test]
    fn random_yaml_like_text_never_panics(text in "[-a-c0-9:&*!|>\\[\\]{}#'\", \n\t%@?<]{0,200}") {
        let _ = documents(text.as_bytes());
    }
}
