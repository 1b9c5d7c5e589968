//! Golden files: a federation and an API server as YAML in, all writes of the controller out. To
//! accept intended changes, run `INSTA_UPDATE=always cargo test -p agent-mcs golden` and review the
//! diff.

use std::fmt::Write;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::fixture;
use crate::{Action, Object, desired_objects, diff, export_events, render, unmanaged_objects};

/// All writes until nothing is left, by round.
fn writes(yaml: &str) -> String {
    let (input, mut api) = fixture::setup(yaml);
    let now: Time = Time("2026-01-02T03:04:05Z".parse().unwrap());
    let mut text = String::new();

    for round in 1.. {
        assert!(round < 8, "actions are left:\n{text}");

        let observed = api.observe();
        let desired = desired_objects(&input, &observed);
        let actions = diff(&desired, &observed);

        if round == 1 {
            for object in unmanaged_objects(&desired, &observed) {
                let _ = writeln!(text, "unmanaged: {object}");
            }
        }

        if actions.is_empty() {
            break;
        }

        let _ = writeln!(text, "---------- round {round}");

        for action in &actions {
            match render::render(action, &observed, &now) {
                None => {
                    let _ = writeln!(text, "delete {}", action.object());
                }
                Some(patch) => {
                    let what = if patch.status {
                        "apply the status of"
                    } else {
                        "apply"
                    };

                    let _ = writeln!(text, "{what} {}", patch.object);
                    let body = serde_saphyr::to_string(&patch.body).unwrap();
                    for line in body.lines() {
                        let _ = writeln!(text, "    {line}");
                    }
                }
            }

            if let Action::ApplyExportStatus { id, conditions } = action {
                let existing = observed.exports[id].content.iter().flatten();
                for event in export_events(existing.map(|observed| &observed.condition), conditions)
                {
                    let kind = event.kind.as_str();
                    let about = Object::Export(id.clone());
                    let _ = writeln!(
                        text,
                        "event {kind} on {about}: {}: {}",
                        event.reason, event.message
                    );
                }
            }
        }

        api.apply_actions(&actions, &observed, "2026-01-02T03:04:05Z");
    }

    text
}

#[test]
fn service_of_two_clusters_and_an_expired_one() {
    insta::assert_snapshot!(writes(include_str!("input/three_clusters.yaml")));
}

#[test]
fn headless_service_with_two_ip_families() {
    insta::assert_snapshot!(writes(include_str!("input/headless.yaml")));
}

#[test]
fn all_conflicts() {
    insta::assert_snapshot!(writes(include_str!("input/conflicts.yaml")));
}

#[test]
fn invalid_exports_and_unmanaged_objects() {
    insta::assert_snapshot!(writes(include_str!("input/unmanaged.yaml")));
}
