//! When `drain` stops waiting, and with which result. Each test passes its own time.

use std::time::Duration;

use federation_cli::catalog::CatalogView;
use federation_cli::failure::{Failure, Kind};
use federation_cli::verbs::audit::AuditEntry;
use federation_cli::verbs::drain::{Progress, Request, Step, Wait};
use federation_model::audit::Change;
use federation_model::testing::parse;
use federation_model::{DrainOptions, Revision, Traffic, UnixMillis};

use crate::drains::{listed, request};
use crate::reports::text_and_json;
use crate::spill_over::{catalog, cluster};

/// The revision of the request, which the servers accept at time zero.
const REVISION: u64 = 100;

/// The state after `seconds`, in which `west` has `percent` of its traffic. The revision rises once
/// a second.
fn state(seconds: u64, percent: u8, open_connections: Option<u32>) -> CatalogView {
    let mut catalog = catalog(0, 0);
    catalog.view.revision = Revision(REVISION + seconds);
    cluster(&mut catalog, "west").traffic = Traffic::percent(percent);

    let drains = vec![listed("west", "*", open_connections)];
    CatalogView {
        now: UnixMillis(seconds * 1_000),
        drains,
        ..catalog
    }
}

fn entry(revision: u64, change: &Change) -> AuditEntry {
    let actor = "operator ann".to_owned();
    let action = change.action().to_owned();
    let subject = change.subject();

    AuditEntry {
        number: revision,
        revision,
        at_unix_millis: 0,
        actor,
        action,
        subject,
        ..AuditEntry::default()
    }
}

fn advance(
    progress: &mut Progress<'_>,
    state: &CatalogView,
    audit: &[AuditEntry],
) -> Result<Step, Failure> {
    progress.advance(state, audit, Duration::from_millis(state.now.0))
}

fn is_done(progress: &mut Progress<'_>, state: &CatalogView) -> bool {
    matches!(advance(progress, state, &[]).unwrap(), Step::Done(_))
}

fn with_options(
    expires_after_ms: Option<u64>,
    max_error_increase: Option<u32>,
    close_after_ms: Option<u64>,
) -> Request {
    Request {
        options: DrainOptions {
            expires_after_ms,
            max_error_increase,
            close_after_ms,
            is_last_resort: false,
        },
        ..request("*")
    }
}

fn aborted(cluster: &str, scope: &str) -> Change {
    Change::DrainAborted {
        cluster: parse(cluster),
        scope: parse(scope),
        service: parse("shop/web"),
        failed_share: 350,
    }
}

#[test]
fn drain_ignores_a_server_that_lags_behind_the_request() {
    let request = request("*");
    let mut progress = Progress::new(&request, REVISION + 5, Wait::Moved);
    assert!(!is_done(&mut progress, &state(4, 0, None)));
    let stalled = progress.advance(&state(4, 0, None), &[], Duration::from_secs(64));
    assert_eq!(stalled.unwrap_err().kind(), Kind::Unreachable);
    assert!(is_done(&mut progress, &state(5, 0, None)));
}

#[test]
fn drain_fails_only_if_its_own_target_is_aborted_or_replaced() {
    let west = || parse("west");
    let to = Traffic::ALL;
    let gateway = parse("192.0.2.5:15443");
    let of_gateway = Request {
        gateway: Some(gateway),
        ..request("*")
    };

    let changes = [
        (request("*"), aborted("west", "*")),
        (
            request("*"),
            Change::DrainRequested {
                cluster: west(),
                to,
            },
        ),
        (request("zone=a"), aborted("west", "zone=a")),
        (
            request("shop/web"),
            Change::PartialDrainRequested {
                cluster: west(),
                scope: parse("shop/web"),
                to,
            },
        ),
        (
            of_gateway,
            Change::GatewayDrainRequested {
                cluster: west(),
                gateway,
                to,
            },
        ),
    ];

    let mut failures = String::new();

    for (request, change) in &changes {
        let others = changes
            .iter()
            .filter(|(other, _)| other != request)
            .map(|(_, change)| change.clone());

        let others = others.chain([
            aborted("west-2", "*"),
            Change::DrainRequested {
                cluster: parse("west-2"),
                to,
            },
        ]);

        let mut audit = vec![entry(REVISION - 1, change)];
        audit.extend(others.map(|change| entry(REVISION + 1, &change)));

        let mut progress = Progress::new(request, REVISION, Wait::Settled);
        assert!(
            advance(&mut progress, &state(1, 90, None), &audit).is_ok(),
            "{change:?}"
        );
        assert_eq!(progress.audit_position(), REVISION + 1);

        let failure = advance(
            &mut progress,
            &state(2, 100, None),
            &[entry(REVISION + 2, change)],
        )
        .unwrap_err();
        assert_eq!(failure.kind(), Kind::Refused);

        failures.push_str(&failure.to_string());
    }

    insta::assert_snapshot!("failures", failures);
}

#[test]
fn drain_fails_if_the_traffic_misses_its_target() {
    let request = request("*");
    let mut progress = Progress::new(&request, REVISION, Wait::Settled);
    assert!(!is_done(&mut progress, &state(0, 100, None)));
    assert_eq!(
        advance(&mut progress, &state(21, 100, None), &[])
            .unwrap_err()
            .kind(),
        Kind::Refused
    );
}

#[test]
fn drain_watches_for_an_abort_after_its_last_step() {
    let request = with_options(Some(7_200_000), Some(10), None);
    let moved = || {
        let mut progress = Progress::new(&request, REVISION, Wait::Settled);
        let own = entry(
            REVISION,
            &Change::DrainRequested {
                cluster: parse("west"),
                to: Traffic::NONE,
            },
        );

        assert!(matches!(
            advance(&mut progress, &state(10, 0, Some(2)), &[own]),
            Ok(Step::Waiting(_))
        ));
        assert!(!is_done(&mut progress, &state(24, 0, Some(2))));

        progress
    };

    let abort = entry(REVISION + 25, &aborted("west", "*"));
    assert!(advance(&mut moved(), &state(25, 100, None), &[abort]).is_err());

    let Ok(Step::Done(status)) = advance(&mut moved(), &state(25, 0, Some(2)), &[]) else {
        panic!("not done")
    };

    insta::assert_snapshot!("status", text_and_json(&status));
}

#[test]
fn drain_ends_when_it_expires() {
    let request = with_options(Some(12_000), Some(10), None);
    let mut progress = Progress::new(&request, REVISION, Wait::Settled);
    assert!(!is_done(&mut progress, &state(0, 100, None)));
    assert!(is_done(&mut progress, &state(13, 10, None)));
}

#[test]
fn drain_waits_briefly_for_connections_that_can_be_reported() {
    let request = request("*");
    let start = || Progress::new(&request, REVISION, Wait::Settled);
    let mut progress = start();
    let moved = state(10, 0, None);
    assert!(progress.needs_connections(&moved) && !progress.needs_connections(&state(9, 10, None)));
    assert!(!is_done(&mut progress, &moved));
    assert!(is_done(&mut progress, &state(13, 0, None)));
    assert!(is_done(&mut start(), &state(10, 0, Some(7))));
}

#[test]
fn drain_waits_until_the_connections_are_closed() {
    let request = with_options(None, None, Some(20_000));
    let mut progress = Progress::new(&request, REVISION, Wait::Settled);
    assert!(
        !is_done(&mut progress, &state(10, 0, None))
            && !is_done(&mut progress, &state(59, 0, Some(1)))
    );

    for open in [None, Some(1)] {
        assert_eq!(
            advance(&mut progress, &state(60, 0, open), &[])
                .unwrap_err()
                .kind(),
            Kind::Refused
        );
    }

    assert!(is_done(&mut progress, &state(60, 0, Some(0))));
}

#[test]
fn repeated_drain_waits_until_the_servers_close_the_connections() {
    let request = Request {
        over_seconds: 300,
        ..with_options(None, None, Some(20_000))
    };

    let mut progress = Progress::new(&request, REVISION, Wait::Settled);
    assert!(!is_done(&mut progress, &state(0, 0, Some(1))));
    assert!(!is_done(&mut progress, &state(349, 0, Some(1))));
    assert_eq!(
        advance(&mut progress, &state(350, 0, Some(1)), &[])
            .unwrap_err()
            .kind(),
        Kind::Refused
    );
}
