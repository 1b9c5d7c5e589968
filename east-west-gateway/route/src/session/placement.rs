//! Places connections on the sessions of one address, behind which there can be several gateways.
//!
//! On a short link, all connections to a gateway share one session, which saves CPU time. On a long
//! or lossy link, a connection gets an empty session if possible, and with it a congestion window
//! and a send queue of its own.

use std::collections::BTreeSet;

/// Maximum number of sessions over which new connections spread.
pub const MAX_SPREAD: usize = 64;
/// The small responses of so many connections fit into TCP's initial congestion window.
const CROWDED: usize = 8;
/// Empty sessions for each known gateway. They wait for connections, and discover further gateways.
const SPARES: usize = 3;

/// Identifies a gateway behind an address by its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct GatewayId(pub u64);

/// A session that no connection has reserved.
#[derive(Debug, Clone, Copy)]
pub struct Candidate {
    pub gateway: GatewayId,
    /// Its open connections.
    pub connections: usize,
    /// It does not answer a PING.
    pub is_stalled: bool,
    /// It began in the last minutes, so the load balancer still selects its gateway, which still
    /// has this certificate.
    pub is_recent: bool,
}

/// The index of the session for a new connection. Gateways take turns by `turn`. Of equal sessions
/// the first wins, so that the later ones stay unused and end.
pub fn place(sessions: &[Candidate], needs_own_sessions: bool, turn: usize) -> Option<usize> {
    let gateways = preferred_gateways(sessions);
    let gateway = *gateways.iter().nth(turn.checked_rem(gateways.len())?)?;
    let mut usable = sessions
        .iter()
        .enumerate()
        .filter(|(_, it)| it.gateway == gateway && !it.is_stalled);

    let chosen = if needs_own_sessions {
        let is_spread = sessions.iter().filter(|it| it.connections > 0).count() >= MAX_SPREAD;
        usable.min_by_key(|(_, it)| (is_spread && it.connections == 0, it.connections))
    } else {
        usable.next()
    };
    chosen.map(|(index, _)| index)
}

/// Whether a new connection on a long link should wait for another session. Otherwise, a burst
/// would share one congestion window, and with packet loss none of its connections would get fast
/// enough to move.
pub fn is_crowded(sessions: &[Candidate]) -> bool {
    let fewest = sessions
        .iter()
        .filter(|it| !it.is_stalled)
        .map(|it| it.connections)
        .min();
    sessions.len() < MAX_SPREAD && fewest.is_some_and(|fewest| fewest >= CROWDED)
}

/// How many sessions to add.
pub fn missing(sessions: &[Candidate], needs_own_sessions: bool) -> usize {
    let responsive = || sessions.iter().filter(|it| !it.is_stalled);
    let gateways = preferred_gateways(sessions).len().max(1);

    let spread = if needs_own_sessions {
        responsive()
            .map(|it| it.connections)
            .sum::<usize>()
            .min(MAX_SPREAD)
    } else {
        0
    };

    let used = responsive().filter(|it| it.connections > 0).count();
    (spread.max(used).max(gateways) + SPARES * gateways).saturating_sub(responsive().count())
}

/// One stalled session is enough to avoid a gateway: if it hangs, its other sessions notice that up
/// to a second later.
fn preferred_gateways(sessions: &[Candidate]) -> BTreeSet<GatewayId> {
    let stalled: BTreeSet<_> = sessions
        .iter()
        .filter(|it| it.is_stalled)
        .map(|it| it.gateway)
        .collect();

    let rank = |it: &Candidate| (stalled.contains(&it.gateway), !it.is_recent);
    let responsive = || sessions.iter().filter(|it| !it.is_stalled);
    let best = responsive().map(rank).min();
    responsive()
        .filter(|it| Some(rank(it)) == best)
        .map(|it| it.gateway)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(gateway: u64, connections: usize) -> Candidate {
        Candidate {
            gateway: GatewayId(gateway),
            connections,
            is_stalled: false,
            is_recent: true,
        }
    }

    fn turns(sessions: &[Candidate]) -> [Option<usize>; 2] {
        [0, 1].map(|turn| place(sessions, false, turn))
    }

    #[test]
    fn connections_share_a_session_only_on_a_short_link() {
        let sessions = [session(1, 9), session(1, 0), session(1, 0)];
        assert_eq!(
            (place(&sessions, false, 0), missing(&sessions, false)),
            (Some(0), 1)
        );
        assert_eq!(
            (place(&sessions, true, 0), missing(&sessions, true)),
            (Some(1), 9)
        );
    }

    #[test]
    fn burst_waits_for_more_sessions_until_the_pool_is_spread() {
        let stalled = Candidate {
            is_stalled: true,
            ..session(1, 0)
        };
        assert!(is_crowded(&[session(1, CROWDED), stalled]));
        assert!(!is_crowded(&[session(1, CROWDED), session(1, CROWDED - 1)]));
        assert!(!is_crowded(&[session(1, 100); MAX_SPREAD]));
    }

    #[test]
    fn many_connections_leave_the_spares_empty() {
        let mut sessions = vec![session(1, 0); SPARES];
        sessions.extend([session(1, 100); MAX_SPREAD]);
        assert_eq!(
            (place(&sessions, true, 0), missing(&sessions, true)),
            (Some(SPARES), 0)
        );
    }

    #[test]
    fn gateways_behind_one_address_take_turns() {
        let sessions = [session(1, 5), session(1, 0), session(2, 0)];
        assert_eq!(
            (turns(&sessions), missing(&sessions, false)),
            ([Some(0), Some(2)], 5)
        );
    }

    #[test]
    fn stalled_and_outdated_gateways_are_the_last_resort() {
        let stalled = Candidate {
            is_stalled: true,
            ..session(1, 0)
        };

        let old = Candidate {
            is_recent: false,
            ..session(3, 0)
        };

        assert_eq!(
            turns(&[stalled, session(1, 0), old, session(2, 0)]),
            [Some(3); 2]
        );
        assert_eq!(turns(&[stalled, session(1, 0), old]), [Some(2); 2]);
        assert_eq!(turns(&[stalled, session(1, 0)]), [Some(1); 2]);
        assert_eq!(turns(&[stalled]), [None; 2]);
    }
}
