//! Tokio as openraft's runtime, without timeouts.
//!
//! openraft 0.9 cancels an append after one heartbeat interval, and a vote after the shortest
//! election timeout. Neither can follow the round trip or the size of the request, so
//! `peer/client.rs` limits each call instead.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::{FutureExt, NeverError};
use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};

/// Differs from [`TokioRuntime`] only in `timeout` and `timeout_at`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RuntimeWithoutTimeouts;

impl AsyncRuntime for RuntimeWithoutTimeouts {
    type TimeoutError = Infallible;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = NeverError<T>;
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type OneshotSender<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotReceiver<T>;
    type OneshotReceiverError = <TokioRuntime as AsyncRuntime>::OneshotReceiverError;

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        _: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        future.never_error()
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        _: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        future.never_error()
    }

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn oneshot<T: OptionalSend>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}
