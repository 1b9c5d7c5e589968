//! Connections as streams of an HTTP/2 session.
//!
//! Applications can reset any number of connections. So the limits of h2 for resets are lifted:
//! they would end all other connections of the session too. Only authenticated peers have a
//! session.

mod batched;
mod load;
mod monitor;
mod movable;
mod stream;
#[cfg(test)]
mod tests;
mod window;

use east_west_gateway_route::session::window::MIN_WINDOW;
use http::HeaderName;

pub use self::batched::BatchedIo;
pub use self::load::{Lease, SessionLoad};
pub use self::monitor::Monitor;
pub use self::movable::{MovableStream, Mover};
pub use self::stream::TunnelStream;
pub use self::window::WindowBudget;

/// In a request to an east-west gateway: a part of the endpoints of the service.
pub const SUBSET_HEADER: HeaderName = HeaderName::from_static("isthmus-subset");

/// How much a receiver buffers for all connections of a session: the maximum of HTTP/2. Connections
/// whose data is not read hold their part of it, so a smaller window would let them stall all
/// others.
const SESSION_WINDOW: u32 = i32::MAX.unsigned_abs();

/// One read from a connection fits in one frame.
const MAX_FRAME: u32 = 256 * 1024;

/// The buffer limit for the TLS of a session, with which one system call sends a whole frame.
pub const SEND_BUFFER: Option<usize> = Some(512 * 1024);

/// The settings of the side that opens connections.
pub fn client_options() -> h2::client::Builder {
    let mut options = h2::client::Builder::new();
    options
        .initial_window_size(MIN_WINDOW)
        .initial_connection_window_size(SESSION_WINDOW)
        .max_frame_size(MAX_FRAME);
    options
        .max_local_error_reset_streams(None)
        .enable_push(false);
    options
}

/// The settings of the side that accepts them.
pub fn server_options(max_connections: u32) -> h2::server::Builder {
    let mut options = h2::server::Builder::new();
    options
        .initial_window_size(MIN_WINDOW)
        .initial_connection_window_size(SESSION_WINDOW)
        .max_frame_size(MAX_FRAME);
    options.max_local_error_reset_streams(None);
    options
        .max_concurrent_streams(max_connections)
        .max_pending_accept_reset_streams(max_connections as usize);
    options
}
