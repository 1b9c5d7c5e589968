//! Keeps the data of a client that writes and closes at once.
//!
//! Envoy discards a connection with its data if the FIN arrives before protocol detection has ended.
//! So the rules drop the FIN of a connection on which Envoy has sent nothing, and the client
//! retransmits it:
//!
//! - In the first second. The second detection waits longer, so there that time begins again with
//!   each segment of data.
//! - While Envoy has neither connected nor written since the last new connection of any client. It
//!   may get no CPU time then.
//! - For a second after such a stall, in which Envoy accepts the connections that have waited.
//!
//! No rule changes a packet, because the kernel rejects such rules in a user namespace.

use super::{INBOUND_PORT, OUTBOUND_PORT};

/// The address of the listener that detects HTTP a second time, with the inbound port.
const LATE_DETECTION: &str = "127.0.0.6";

/// A longer wait for Envoy is a stall. It exceeds the time of the detection, in which Envoy is silent
/// too, and is below the first second.
const STALL_MS: u16 = 700;

/// `undetected` and `unanswered` contain the ports of clients. The other sets are flags: `waiting`
/// for Envoy, `patient` at the start of that wait, and `resuming` after a stall. `uid` is the user of
/// Envoy.
pub(super) fn chains(uid: u32) -> String {
    format!(
        "  set undetected {{
    type inet_service; flags dynamic, timeout; timeout 1s
  }}
  set unanswered {{
    type inet_service; flags dynamic, timeout; timeout 2m
  }}
  set waiting {{
    type inet_proto; flags dynamic, timeout; timeout 2m
  }}
  set patient {{
    type inet_proto; flags dynamic, timeout; timeout {STALL_MS}ms
  }}
  set resuming {{
    type inet_proto; flags dynamic, timeout; timeout 1s
  }}
  chain from_client {{
    type filter hook input priority 0
    meta l4proto tcp ct state invalid drop
    tcp dport != {{ {INBOUND_PORT}, {OUTBOUND_PORT} }} return
    tcp flags syn meta l4proto != @waiting update @patient {{ meta l4proto }}
    tcp flags syn update @undetected {{ tcp sport }} update @unanswered {{ tcp sport }} update @waiting {{ meta l4proto }}
    ip daddr {LATE_DETECTION} tcp flags & (psh | fin) == psh update @undetected {{ tcp sport }}
    tcp flags fin tcp sport @undetected drop
    tcp flags fin tcp sport @unanswered meta l4proto @waiting drop
    tcp flags fin tcp sport @unanswered meta l4proto @resuming drop
  }}
  chain envoy_runs {{
    meta l4proto != @patient update @resuming {{ meta l4proto }}
    delete @waiting {{ meta l4proto }}
  }}
  chain to_client {{
    type filter hook output priority 0
    meta l4proto @waiting meta skuid {uid} tcp flags & (syn | ack) == syn jump envoy_runs
    meta l4proto @waiting meta skuid {uid} tcp flags psh jump envoy_runs
    tcp sport {{ {INBOUND_PORT}, {OUTBOUND_PORT} }} tcp flags & (psh | fin) != 0 delete @undetected {{ tcp dport }} delete @unanswered {{ tcp dport }}
  }}
"
    )
}
