use super::*;

fn map(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
    entries
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect()
}

#[test]
fn metadata_is_validated_as_in_kubernetes() {
    let long = |len: usize| "x".repeat(len);

    // Key, value, and whether they are valid as label and as annotation.
    let cases: [(&str, &str, bool, bool); 24] = [
        ("team", "a", true, true),
        ("team", "", true, true),
        ("example.com/Team_1.x", "A-b_c.9", true, true),
        (&long(63), &long(63), true, true),
        (&long(64), "", false, false),
        ("team", &long(64), false, true),
        ("team", "-a", false, true),
        ("team", "a b", false, true),
        ("team", "é", false, true),
        ("", "a", false, false),
        ("/team", "a", false, false),
        ("example.com/", "a", false, false),
        ("a/b/c", "a", false, false),
        ("Example.com/team", "a", false, true),
        ("example..com/team", "a", false, false),
        ("-example.com/team", "a", false, false),
        ("exa_mple.com/team", "a", false, false),
        (&format!("{}/team", long(253)), "a", true, true),
        (&format!("{}/team", long(254)), "a", false, false),
        ("team-", "a", false, false),
        ("te am", "a", false, false),
        ("app.kubernetes.io/managed-by", "helm", false, false),
        ("isthmus.dev/content", "a", false, false),
        ("isthmus.dev.example.com/content", "a", true, true),
    ];

    for (key, value, label, annotation) in cases {
        let given = map(&[(key, value)]);
        assert_eq!(
            importable_labels(&given).len(),
            usize::from(label),
            "label {key:?}: {value:?}"
        );

        assert_eq!(
            importable_annotations(&given).len(),
            usize::from(annotation),
            "annotation {key:?}: {value:?}"
        );
    }
}

#[test]
fn import_annotations_leave_space_for_other_controllers() {
    let value = "v".repeat(4_096);
    let exported: BTreeMap<String, String> = (0..256)
        .map(|number| (format!("a{number:03}"), value.clone()))
        .collect();

    let imported = importable_annotations(&exported);
    let size: usize = imported
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();

    assert!(
        size <= MAX_ANNOTATIONS && size > MAX_ANNOTATIONS - 5_000,
        "{size}"
    );
    assert!(imported.contains_key("a000") && !imported.contains_key("a255"));
}
