//! Makes the allocator return the memory of closed connections to the system.

use std::hint::black_box;
use std::time::Duration;

use federation_kit::drain::DrainWatcher;
use tokio::time::sleep;

/// How often memory is returned.
const INTERVAL: Duration = Duration::from_secs(1);
/// An allocation of this size has pages of its own.
const LARGE: usize = 8 * 1024 * 1024;

/// Runs until the drain. mimalloc returns memory a second after it was freed, but only when it
/// frees other pages. So an idle gateway frees some, which it never writes to.
pub async fn return_unused(drain: DrainWatcher) {
    loop {
        tokio::select! {
            () = sleep(INTERVAL) => drop(black_box(Vec::<u8>::with_capacity(LARGE))),
            () = drain.wait() => return,
        }
    }
}
