use agent_data_plane::workload_info::WorkloadInfo;
use agent_policy::telemetry::{AccessLog, LogFormat, Signals};

use super::*;

fn settings(number: usize) -> Settings {
    let log = AccessLog {
        collector: None,
        format: LogFormat::Text(None),
        filter: Some(number.to_string()),
    };

    let signals = Signals {
        logs: vec![log],
        ..Signals::default()
    };

    Settings::new(
        signals,
        Signals::default(),
        &WorkloadInfo::default(),
        &"east".parse().unwrap(),
    )
}

fn accepted(numbers: impl IntoIterator<Item = usize>) -> History {
    let mut history = History::default();
    for number in numbers {
        history.propose(settings(number));
        assert!(history.acknowledge(true));
    }
    history
}

#[test]
fn connections_select_settings_only_after_envoy_accepted_them() {
    let mut history = accepted([1]);
    history.propose(settings(2));
    assert_eq!(history.versions(), [&settings(2), &settings(1)]);
    assert!(history.acknowledge(true));
    assert_eq!(history.versions(), [&settings(1), &settings(2)]);
}

#[test]
fn history_keeps_the_latest_distinct_versions() {
    assert_eq!(accepted([1, 2, 1]).versions(), [&settings(2), &settings(1)]);
    let expected: Vec<_> = (1..=MAX_VERSIONS).map(settings).collect();
    assert_eq!(accepted(0..=MAX_VERSIONS).accepted, expected);
}

#[test]
fn rejected_settings_are_not_sent_again() {
    for (mut history, remaining) in [
        (accepted([1]), settings(1)),
        (History::default(), Settings::default()),
    ] {
        history.propose(settings(2));
        assert!(history.acknowledge(false));

        history.propose(settings(2));
        assert!(!history.acknowledge(true));
        assert_eq!(
            (history.versions(), history.has_rejected()),
            (vec![&remaining], true)
        );

        history.propose(settings(3));
        assert_eq!(
            (history.versions().len(), history.has_rejected()),
            (2, false)
        );
    }
}

#[test]
fn settings_are_sent_again_if_a_rejection_had_another_cause() {
    let mut history = accepted([1]);
    for _ in 0..2 {
        history.propose(settings(2));
        history.acknowledge(false);
    }

    history.propose(settings(2));
    assert_eq!(history.versions(), [&settings(1)]);
    assert!(history.acknowledge(true));

    history.propose(settings(2));
    assert_eq!(history.versions(), [&settings(2), &settings(1)]);
}

#[test]
fn next_agent_restores_the_history_from_a_version() {
    let first = accepted([1, 2]);
    let mut next = History::default();
    next.propose(settings(2));
    assert!(!next.restore(&["0123", "0123 telemetry:%%", "0123 telemetry:W10"]));
    assert!(next.restore(&[&format!("0123{} mtls_tcp=1", first.version_suffix())]));
    next.propose(settings(2));
    assert_eq!((next.versions(), next.id()), (first.versions(), first.id()));
}
