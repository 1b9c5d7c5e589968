//! The catalog is consistent after every entry.

use federation_model::State;

use super::{Property, Violation};

/// Checks a new state.
pub fn state(state: &State) -> Result<(), Violation> {
    match state.violations().first() {
        None => Ok(()),
        Some(problem) => Err(Violation::of(
            Property::Catalog,
            format!("at {}: {problem}", state.revision()),
        )),
    }
}
