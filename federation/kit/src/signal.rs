//! Shutdown signals.

use std::future::Future;
use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that ends with the name of the signal when the process receives SIGTERM or
/// SIGINT.
///
/// The call itself installs the handlers, so a signal that arrives before the first poll is not
/// lost.
///
/// # Errors
/// When the handlers cannot be installed.
pub fn shutdown() -> io::Result<impl Future<Output = &'static str> + Send + 'static> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        }
    })
}
