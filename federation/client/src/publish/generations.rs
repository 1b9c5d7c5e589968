//! Assigns generations to published exports.
//!
//! Generations are based on the clock in milliseconds, so that they keep increasing when an agent
//! has lost its disk. The generations that the servers already have protect against a clock that
//! was set back.

use federation_model::{Generation, UnixMillis};

#[derive(Debug, Default)]
pub(super) struct Generations {
    last: u64,
}

impl Generations {
    /// Returns a generation above all previous ones and above that on the servers, and not below
    /// the clock.
    pub(super) fn next(&mut self, now: UnixMillis, on_servers: Option<Generation>) -> Generation {
        let after = |generation: u64| generation.saturating_add(1);
        self.last = after(self.last)
            .max(now.0)
            .max(on_servers.map_or(0, |generation| after(generation.0)));
        Generation(self.last)
    }

    /// Makes sure that the next generation is above one that the servers have.
    pub(super) fn observe(&mut self, on_servers: Generation) {
        self.last = self.last.max(on_servers.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_increase_when_the_clock_does_not() {
        let mut generations = Generations::default();
        let mut next = |now, on_servers: Option<u64>| {
            generations
                .next(UnixMillis(now), on_servers.map(Generation))
                .0
        };

        assert_eq!(next(1_000, None), 1_000);
        assert_eq!(next(1_000, None), 1_001);
        assert_eq!(next(500, Some(1_000)), 1_002);
        assert_eq!(next(500, Some(7_000)), 7_001);
        assert_eq!(next(9_000, Some(7_000)), 9_000);
        assert_eq!(next(0, Some(u64::MAX)), u64::MAX);

        let mut generations = Generations::default();
        generations.observe(Generation(5_000));
        generations.observe(Generation(4_000));
        assert_eq!(generations.next(UnixMillis(1_000), None), Generation(5_001));
    }
}
