//! Invalid files: the last valid version stays in use, the problem is reported, and other files are
//! not affected.

use super::*;
use crate::source::Reason;

/// Name, contents, and the expected reason, line and field of the problem.
type Case = (
    &'static str,
    Vec<u8>,
    Reason,
    Option<u64>,
    Option<&'static str>,
);

#[tokio::test]
async fn invalid_file_keeps_its_last_valid_version() {
    let bomb = {
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..12 {
            let previous = format!("*a{}", level - 1);
            bomb.push_str(&format!(
                "a{level}: &a{level} [{}]\n",
                vec![previous; 9].join(", ")
            ));
        }

        bomb
    };

    let long = "n".repeat(300);
    let cases: [Case; 9] = [
        (
            "truncated",
            service("x").trim_end_matches("]}\n").into(),
            Reason::Syntax,
            Some(4),
            None,
        ),
        (
            "huge",
            vec![b' '; usize::try_from(agent_manifests::limits::MAX_FILE_BYTES).unwrap() + 1],
            Reason::TooLarge,
            None,
            None,
        ),
        (
            "not UTF-8",
            b"kind: \xff\n".to_vec(),
            Reason::NotText,
            Some(1),
            None,
        ),
        (
            "duplicate key",
            b"kind: Service\nkind: Service\n".to_vec(),
            Reason::Syntax,
            Some(2),
            None,
        ),
        (
            "wrong type",
            service("x").replace("80", "eighty").into(),
            Reason::Field,
            Some(4),
            Some("spec.ports[0].port"),
        ),
        (
            "port 0",
            service("x").replace("80", "0").into(),
            Reason::Field,
            Some(4),
            Some("spec.ports[0].port"),
        ),
        (
            "300 bytes",
            service(&long).into(),
            Reason::Field,
            Some(3),
            Some("metadata.name"),
        ),
        ("bomb", bomb.into(), Reason::TooComplex, None, None),
        (
            "deep",
            "[".repeat(5_000).into(),
            Reason::Syntax,
            Some(1),
            None,
        ),
    ];

    let mut lab = Lab::new(&[("a.yaml", &service("a")), ("b.yaml", &service("b"))]);
    lab.services(&["a", "b"]).await;

    for (case, bytes, reason, line, field) in cases {
        lab.write("a.yaml", bytes);
        let state = lab.until(case, |state| !state.ok()).await;
        assert_eq!(service_names(&state), ["a", "b"], "{case}");

        let problem = &state.problems[0];
        assert_eq!(
            (problem.file.as_str(), problem.reason),
            ("a.yaml", reason),
            "{case}: {problem}"
        );
        assert!(line.is_none() || problem.line == line, "{case}: {problem}");
        assert_eq!(
            problem.field.as_ref().map(ToString::to_string).as_deref(),
            field,
            "{case}: {problem}"
        );

        lab.write("a.yaml", service("a"));
        lab.until("no problem", SourceState::ok).await;
    }
}

#[tokio::test]
async fn last_valid_version_survives_a_restart() {
    let mut lab = Lab::new(&[("a.yaml", &service("a")), ("b.yaml", &service("b"))]);
    lab.services(&["a", "b"]).await;
    lab.restart("kind: [");
    assert!(
        !lab.services(&["a", "b"]).await.ok(),
        "the error is reported"
    );

    fs::remove_file(lab.path("a.yaml")).unwrap();
    lab.services(&["b"]).await;
    lab.restart("kind: [");
    lab.until("the copy was deleted with the file", |state| {
        !state.ok() && service_names(state) == ["b"]
    })
    .await;
}

#[tokio::test]
async fn first_definition_of_an_object_wins() {
    let mut lab = Lab::new(&[
        ("a.yaml", &service("x")),
        ("b.yaml", &service("x").replace("80", "81")),
    ]);
    let state = lab.services(&["x"]).await;
    let [problem] = state.problems.as_slice() else {
        panic!("{:?}", state.problems)
    };

    assert_eq!(
        problem.to_string(),
        "b.yaml:1:1: metadata.name: Service demo/x is already defined at a.yaml:1, which is used"
    );

    let port = |state: &SourceState| {
        state
            .objects
            .services
            .values()
            .next()
            .unwrap()
            .spec
            .clone()
            .unwrap()
    };

    assert_eq!(port(&state).ports.unwrap()[0].port, 80);

    fs::remove_file(lab.path("a.yaml")).unwrap();
    let state = lab
        .until("the other definition is used", SourceState::ok)
        .await;
    assert_eq!(port(&state).ports.unwrap()[0].port, 81);
}

#[tokio::test]
async fn unknown_kind_is_a_warning() {
    let mut lab = Lab::new(&[("a.yaml", "apiVersion: apps/v1\nkind: Deployment\n")]);
    let state = lab
        .until("the warning", |state| !state.problems.is_empty())
        .await;
    assert!(state.ok());
    let expected = "a.yaml:2:7: kind: Deployment (apps/v1) is not read by this source";
    assert_eq!(state.problems[0].to_string(), expected);
}

#[tokio::test]
async fn broken_link_is_reported() {
    let mut lab = Lab::new(&[("a.yaml", &service("a"))]);
    std::os::unix::fs::symlink("/nowhere/at/all", lab.path("b.yaml")).unwrap();
    let state = lab
        .until("the problem", |state| !state.ok() && state.loaded)
        .await;
    assert_eq!(state.problems[0].file, "b.yaml");
    assert_eq!(service_names(&state), ["a"]);
}

#[tokio::test]
async fn policy_without_a_valid_version_fails_closed() {
    let policy = |field: &str| {
        let spec = format!("{{action: DENY, rules: [to: [operation: {{{field}: [/admin]}}]]}}");
        format!(
            "{}---\napiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\nmetadata: {{name: a}}\nspec: {spec}\n",
            service("a")
        )
    };
    let denies_all = |state: &SourceState| {
        state
            .objects
            .authorization_policies
            .values()
            .next()
            .unwrap()
            .rules
            == [Default::default()]
    };
    let mut lab = Lab::new(&[("a.yaml", &policy("path"))]);
    let state = lab
        .until("the error", |state| state.loaded && !state.ok())
        .await;
    assert!(denies_all(&state) && state.objects.services.is_empty());
    lab.restart(&policy("["));
    let state = lab
        .until("the syntax error", |state| {
            state.problems.iter().any(|it| it.reason == Reason::Syntax)
        })
        .await;
    assert!(denies_all(&state));

    lab.write("a.yaml", policy("paths"));
    assert!(!denies_all(&*lab.services(&["a"]).await));
    lab.restart(&policy("path"));
    assert!(
        !denies_all(&*lab.services(&["a"]).await),
        "the last valid version applies"
    );
}
