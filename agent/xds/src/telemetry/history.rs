//! The versions of the telemetry settings for which an Envoy has filter chains.
//!
//! New settings take two steps. Envoy first gets their chains, and so validates the expressions of
//! users. Only if it accepts all listeners do new connections select these chains.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;

use super::Settings;
use crate::resource::Resource;

/// Maximum number of accepted versions. Envoy closes the connections of an older one.
const MAX_VERSIONS: usize = 10;
/// Precedes the accepted settings in the version of a listener. The next agent gets them back from
/// Envoy.
const PREFIX: &str = "telemetry:";
/// Longest text that is restored, in bytes.
const MAX_RESTORED: usize = 256 * 1024;

/// The settings of one Envoy.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// New connections use the last ones.
    accepted: Vec<Settings>,
    /// Sent, but not accepted yet.
    candidate: Option<Settings>,
    rejection: Rejection,
    /// The hash of `accepted` and `candidate`.
    id: Arc<str>,
}

#[derive(Debug, Default, PartialEq)]
enum Rejection {
    #[default]
    None,
    /// Envoy rejected its listeners with these settings.
    Settings(Box<Settings>),
    /// It also rejects them without a candidate, so it cannot validate one.
    Listeners,
}

impl History {
    /// Makes the settings the candidate, unless Envoy has accepted or rejected them.
    pub(super) fn propose(&mut self, settings: Settings) {
        self.rejection = match std::mem::take(&mut self.rejection) {
            Rejection::Settings(rejected) if *rejected != settings => Rejection::None,
            other => other,
        };

        let is_new = self.rejection == Rejection::None && self.accepted.last() != Some(&settings);
        let candidate = is_new.then_some(settings);
        if self.candidate != candidate {
            self.candidate = candidate;
            self.update_id();
        }
    }

    /// Records Envoy's reaction to its current listeners. Returns whether they must change.
    pub(crate) fn acknowledge(&mut self, is_accepted: bool) -> bool {
        let has_changed = match (self.candidate.take(), is_accepted) {
            (Some(settings), true) => {
                self.accepted.retain(|earlier| *earlier != settings);
                self.accepted.push(settings);
                self.accepted
                    .drain(..self.accepted.len().saturating_sub(MAX_VERSIONS));
                true
            }
            (Some(settings), false) => {
                self.rejection = Rejection::Settings(settings.into());
                // The first listeners must work, if necessary without telemetry.
                self.accepted
                    .resize_with(self.accepted.len().max(1), Settings::default);
                true
            }
            (None, true) if self.rejection == Rejection::Listeners => {
                self.rejection = Rejection::None;
                true
            }
            (None, true) => false,
            (None, false) => {
                self.rejection = Rejection::Listeners;
                false
            }
        };

        self.update_id();
        has_changed
    }

    /// Whether Envoy runs with earlier settings because it rejected the current ones.
    pub(crate) fn has_rejected(&self) -> bool {
        matches!(self.rejection, Rejection::Settings(_))
    }

    /// Continues with the settings in the versions of listeners that Envoy already has. Returns
    /// whether there are any.
    pub(crate) fn restore(&mut self, versions: &[&str]) -> bool {
        let texts = versions
            .iter()
            .flat_map(|version| version.split(' '))
            .filter_map(|word| word.strip_prefix(PREFIX));

        let held = texts
            .filter(|text| text.len() <= MAX_RESTORED)
            .find_map(|text| {
                let held: Vec<Settings> =
                    serde_json::from_slice(&BASE64.decode(text).ok()?).ok()?;
                if (1..=MAX_VERSIONS).contains(&held.len()) {
                    Some(held)
                } else {
                    None
                }
            });

        let Some(held) = held else { return false };
        self.accepted = held;
        self.update_id();
        true
    }

    /// All settings that need filter chains. New connections use the last ones.
    pub(super) fn versions(&self) -> Vec<&Settings> {
        self.candidate.iter().chain(&self.accepted).collect()
    }

    /// What [`History::restore`] reads. It differs with a candidate, so that Envoy reacts to one
    /// that needs no new chain.
    pub(super) fn version_suffix(&self) -> String {
        let (settings, state) = match (&self.candidate, self.accepted.is_empty()) {
            (Some(first), true) => (std::slice::from_ref(first), ""),
            (candidate, _) => (
                self.accepted.as_slice(),
                if candidate.is_some() {
                    " validating"
                } else {
                    ""
                },
            ),
        };

        format!(
            " {PREFIX}{}{state}",
            BASE64.encode(serde_json::to_vec(settings).unwrap_or_default())
        )
    }

    /// Equal for histories with the same listeners.
    pub(super) fn id(&self) -> Arc<str> {
        Arc::clone(&self.id)
    }

    fn update_id(&mut self) {
        let text =
            serde_json::to_string(&(self.versions(), self.version_suffix())).unwrap_or_default();
        self.id = Resource::new(&text).version;
    }
}

#[cfg(test)]
mod tests;
