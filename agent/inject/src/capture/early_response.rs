//! Lets Envoy read the response of an application that rejects an upload without reading it.
//!
//! The kernel of such an application resets the connection. Envoy then fails to write more of the
//! upload, and replaces the unread response by status 503. So the rules drop the resets for a second
//! after the start of an HTTP/1.1 response to an upload.
//!
//! If that response is incomplete, Envoy gets another reset when it retransmits the upload, or for
//! its next TCP keepalive probe.

use super::TO_APPLICATION;

/// The first four bytes of the data, after a TCP header with timestamps.
const FIRST_BYTES: &str = "tcp doff 8 @th,256,32";

/// The sets contain the ports of Envoy and of the application. The chain precedes connection
/// tracking, which must not see these resets either.
///
/// The method marks an upload. The size of the packets does not, because Envoy forwards each piece as
/// it arrives. The next request on the connection ends the delay of resets.
pub(super) fn chains() -> String {
    let uploads = starts_with(&[b"POST", b"PUT ", b"PATC"]);
    let others = starts_with(&[b"GET ", b"HEAD", b"DELE", b"OPTI"]);
    let response = starts_with(&[b"HTTP"]);

    format!(
        "  set uploading {{
    type inet_service . inet_service; flags dynamic, timeout; timeout 2m
  }}
  set answered {{
    type inet_service . inet_service; flags dynamic, timeout; timeout 1s
  }}
  chain early_response {{
    type filter hook output priority -310
    meta priority 0:{TO_APPLICATION} {uploads} update @uploading {{ tcp sport . tcp dport }} delete @answered {{ tcp sport . tcp dport }} return
    meta priority 0:{TO_APPLICATION} {others} delete @uploading {{ tcp sport . tcp dport }} delete @answered {{ tcp sport . tcp dport }} return
    {response} tcp dport . tcp sport @uploading update @answered {{ tcp dport . tcp sport }} return
    tcp flags rst tcp dport . tcp sport @answered drop
  }}
"
    )
}

fn starts_with(prefixes: &[&[u8; 4]]) -> String {
    let numbers = prefixes.iter().map(|it| format!("0x{}", hex::encode(it)));
    format!("{FIRST_BYTES} {{ {} }}", Vec::from_iter(numbers).join(", "))
}
