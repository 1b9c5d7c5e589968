//! When the clusterset's clock steps to the leader's wall clock, for example after a sleep, or
//! after a start with a wrong date. All values are offsets from the clusterset's clock, in
//! milliseconds.

/// Clocks that differ by more than this are a problem.
pub const MAX_CLOCK_OFFSET_MS: i64 = 60_000;

/// Whether two clocks agree.
pub fn is_same_time(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= MAX_CLOCK_OFFSET_MS.unsigned_abs()
}

/// The wall clocks that the leader knows.
#[derive(Debug, Clone, Copy)]
pub struct WallClocks<'a> {
    pub leader_ms: i64,
    /// One for each connected cluster.
    pub agents_ms: &'a [i64],
    /// The last step of this leader.
    pub last_step_ms: Option<i64>,
}

impl WallClocks<'_> {
    /// Whether to step by `leader_ms`. A majority of the agents can prevent that.
    pub fn should_step(&self) -> bool {
        if is_same_time(self.leader_ms, 0) {
            return false;
        }

        // Agents cannot report while their certificates are from the wrong time, so their last
        // reports must not delay the way back.
        if self.undoes_last_step() {
            return true;
        }

        let agrees = |agent_ms: &&i64| is_same_time(**agent_ms, self.leader_ms);
        2 * self.agents_ms.iter().filter(agrees).count() >= self.agents_ms.len()
    }

    /// Whether the leader's wall clock has returned to the time before its last step.
    pub fn undoes_last_step(&self) -> bool {
        self.last_step_ms
            .is_some_and(|step_ms| is_same_time(self.leader_ms, step_ms.saturating_neg()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn clock_follows_the_leader_unless_most_agents_disagree() {
        let cases: [(i64, &[i64], Option<i64>, bool); 8] = [
            (30_000, &[30_000], None, false),
            (HOUR, &[], None, true),
            (HOUR, &[HOUR + 900, HOUR - 900, 0], None, true),
            (-HOUR, &[-HOUR, 0], None, true),
            (HOUR, &[HOUR, 0, 0], None, false),
            (HOUR, &[i64::MIN, i64::MAX], None, false),
            (-HOUR, &[0, 0], Some(HOUR), true),
            (-HOUR, &[0, 0], Some(5 * HOUR), false),
        ];

        for (leader_ms, agents_ms, last_step_ms, expected) in cases {
            let clocks = WallClocks {
                leader_ms,
                agents_ms,
                last_step_ms,
            };
            assert_eq!(clocks.should_step(), expected, "{clocks:?}");
        }
    }
}
