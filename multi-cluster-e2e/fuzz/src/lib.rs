//! Fuzz targets for the parsers that read bytes before authentication. `make fuzz` runs them with
//! libFuzzer.
//!
//! Each module is one target: `check` panics if an input violates a property, and `seeds` returns
//! valid inputs.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a target reports a finding by panicking"
)]

mod admission;
mod credentials;
mod dns;
mod gateway;
mod http_head;

/// The parsers of one kind of input.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The name of its module.
    pub name: &'static str,
    /// Returns whether a parser has accepted the input.
    pub check: fn(&[u8]) -> bool,
    /// The inputs that the fuzzer starts from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: [Target; 5] = [
    Target {
        name: "gateway",
        check: gateway::check,
        seeds: gateway::seeds,
    },
    Target {
        name: "dns",
        check: dns::check,
        seeds: dns::seeds,
    },
    Target {
        name: "credentials",
        check: credentials::check,
        seeds: credentials::seeds,
    },
    Target {
        name: "http_head",
        check: http_head::check,
        seeds: http_head::seeds,
    },
    Target {
        name: "admission",
        check: admission::check,
        seeds: admission::seeds,
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    /// From seeds that a parser rejects at once, the fuzzer would cover little.
    #[test]
    fn targets_accept_their_seeds() {
        for Target { name, check, seeds } in TARGETS {
            assert!(!check(b"?"), "{name}");
            for seed in seeds() {
                assert!(check(&seed), "{name}: {}", seed.escape_ascii());
            }
        }
    }
}
