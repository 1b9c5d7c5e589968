//! Runs the forwarder on a thread of its own, because the timers of an async runtime are too coarse
//! for packets.

use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::bail;
use nix::poll::{PollFd, PollFlags, ppoll};

use crate::attachment::Attachment;
use crate::flows::{Direction, Flow};
use crate::forwarder::{Fault, Forwarder};
use crate::nat::Nat;
use crate::netem::Netem;
use crate::quality::Quality;

/// The shortest wait for a due packet, so that a busy link delivers several at once.
const MIN_WAIT: Duration = Duration::from_micros(200);
/// The longest wait, after which the thread notices that the router was dropped.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// The implementation of delay, loss and bandwidth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shaper {
    /// The kernel's netem.
    Netem,
    /// Queues in this process.
    Emulator,
}

impl Shaper {
    /// netem if the kernel has it, and otherwise the emulator.
    pub fn detect() -> Self {
        if Netem::create().is_ok() {
            Self::Netem
        } else {
            Self::Emulator
        }
    }
}

/// Forwards packets until it is dropped. Each direction is perfect until [`Router::set`] changes
/// it.
pub struct Router {
    shaper: Shaper,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    forwarder: Mutex<Forwarder>,
    stopped: AtomicBool,
}

impl Router {
    /// Creates the device and starts to forward.
    ///
    /// # Errors
    /// As [`check_support`](crate::check_support).
    pub fn start(attachment: Attachment, shaper: Shaper) -> anyhow::Result<Self> {
        let forwarder = Mutex::new(Forwarder::attach(attachment)?);
        let shared = Arc::new(Shared {
            forwarder,
            stopped: AtomicBool::new(false),
        });
        let running = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("router".to_owned())
            .spawn(move || running.run())?;

        Ok(Self {
            shaper,
            shared,
            thread: Some(thread),
        })
    }

    /// Changes one direction, which gets half of the round trip. Packets that are under way still
    /// arrive.
    ///
    /// # Errors
    /// If netem cannot be configured.
    pub fn set(
        &self,
        direction: Direction,
        quality: Quality,
        fault: Option<Fault>,
    ) -> anyhow::Result<()> {
        self.shared
            .lock()
            .set(direction, quality, fault, self.shaper)
    }

    /// The open flows in both directions of a link that sent a packet in the last minute.
    pub fn flows(&self, link: Direction) -> Vec<Flow> {
        self.shared
            .lock()
            .flows
            .on_link(link)
            .map(|flow| *flow)
            .filter(Flow::is_active)
            .collect()
    }

    /// Drops all further packets of the link's connections that have `port` at one end, as a NAT
    /// does when it loses its state. New connections work. Returns whether one of the connections
    /// was open.
    pub fn kill(&self, link: Direction, port: u16) -> bool {
        let mut was_open = false;
        for flow in self
            .shared
            .lock()
            .flows
            .on_link(link)
            .filter(|flow| flow.ports.contains(&port))
        {
            was_open |= flow.is_open();
            flow.killed = true;
        }

        was_open
    }

    /// Puts a site behind NAT. Its connections then come from `public`, the site's address in the
    /// router's subnet, and connections to this address get no answer.
    ///
    /// # Errors
    /// As [`check_nat_support`](crate::check_nat_support), or without [`Attachment::Loopback`].
    pub fn add_nat(&self, site: usize, public: IpAddr) -> anyhow::Result<()> {
        let Attachment::Loopback { local, subnet, .. } = self.shared.lock().attachment else {
            bail!("only a router between local processes has NAT");
        };
        let nat = Nat::create(public, local, subnet)?;
        // Closing the previous devices takes time, so the lock is released first.
        let _previous = self.shared.lock().nats.insert(site, nat);
        Ok(())
    }

    /// Replaces the NAT of a site with a new one, which has no state. Returns whether the site is
    /// behind NAT.
    ///
    /// # Errors
    /// As [`Self::add_nat`].
    pub fn flush_nat(&self, site: usize) -> anyhow::Result<bool> {
        let Some(public) = self.shared.lock().nats.get(&site).map(|nat| nat.public) else {
            return Ok(false);
        };
        self.add_nat(site, public)?;
        Ok(true)
    }
}

impl Shared {
    fn run(&self) {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        while !self.stopped.load(Ordering::Relaxed) {
            let (files, next_arrival) = self.lock().forward(&mut buffer);
            let wait = next_arrival.map_or(MAX_WAIT, |arrival| {
                arrival.saturating_duration_since(Instant::now())
            });
            let mut readable: Vec<_> = files
                .iter()
                .map(|file| PollFd::new(file.as_fd(), PollFlags::POLLIN))
                .collect();

            // A signal only ends the wait early.
            let _ = ppoll(
                &mut readable,
                Some(wait.clamp(MIN_WAIT, MAX_WAIT).into()),
                None,
            );
        }
    }

    fn lock(&self) -> MutexGuard<'_, Forwarder> {
        self.forwarder
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already printed.
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router")
            .field("shaper", &self.shaper)
            .finish_non_exhaustive()
    }
}
