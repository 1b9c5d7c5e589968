//! Records the events of a run: a hash of all, to compare runs of a seed, and the text of the last
//! ones.

use std::collections::VecDeque;

use tokio::time::Instant;

/// Number of events that a report includes.
const KEPT: usize = 60;

/// The events of one run.
#[derive(Debug)]
pub struct Trace {
    started: Instant,
    hash: u64,
    events: u64,
    last: VecDeque<String>,
    verbose: bool,
}

impl Trace {
    /// An empty trace. With `verbose`, it prints each event.
    #[must_use]
    pub fn new(verbose: bool) -> Self {
        let started = Instant::now();
        Self {
            started,
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            last: VecDeque::new(),
            verbose,
        }
    }

    /// Records an event.
    pub fn note(&mut self, event: impl AsRef<str>) {
        let at = self.started.elapsed();
        let line = format!(
            "{:>7}.{:03} {}",
            at.as_secs(),
            at.subsec_millis(),
            event.as_ref()
        );

        // FNV-1a over the time in microseconds and the text.
        for byte in at
            .as_micros()
            .to_le_bytes()
            .into_iter()
            .chain(event.as_ref().bytes())
        {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }

        self.events += 1;
        if self.verbose {
            eprintln!("{line}");
        }

        self.last.push_back(line);
        if self.last.len() > KEPT {
            self.last.pop_front();
        }
    }

    /// Hash of all events so far.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Number of events so far.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// The last events, oldest first.
    pub fn last(&self) -> impl Iterator<Item = &str> {
        self.last.iter().map(String::as_str)
    }
}
