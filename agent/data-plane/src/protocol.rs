//! What the proxies at both ends of a connection agree on.

use std::time::Duration;

/// The header of an HTTP response that a gateway sends if the request reached no workload. The
/// client can safely retry at another endpoint.
pub const UNREACHED_HEADER: &str = "isthmus-unreached";

/// The first ALPN protocol of a proxy that has detected HTTP, of any version, on a port without a
/// declared protocol. It is never negotiated.
pub const HTTP_ALPN: &str = "istio-http/1.1";

/// An ALPN protocol of a proxy whose connection belongs to its pool for HTTP. A gateway that
/// terminates mTLS then keeps the connection when the application closes its own between two
/// requests. It is never negotiated.
pub const HTTP_POOL_ALPN: &str = "isthmus-http-pool";

/// How long a port that allows plaintext waits for the first bytes, to detect TLS and HTTP. A
/// server that sends first is delayed by this time.
pub const DETECTION_TIME: Duration = Duration::from_millis(500);
/// How long a proxy waits for the first bytes of its client to detect HTTP. After that, it forwards
/// the connection as TCP.
pub const HTTP_DETECTION: Duration = Duration::from_millis(100);
