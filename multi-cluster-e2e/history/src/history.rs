//! Histories in memory and as text with one JSON object per line.

use crate::event::Event;

/// Events in the order of the recorder. It records a write before the client sends it, and
/// everything else after the client received it, so that the order never makes correct behavior
/// look wrong.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    pub events: Vec<Event>,
}

/// A line is not a valid event.
#[derive(Debug, thiserror::Error)]
#[error("line {line} is not a valid event")]
pub struct InvalidLine {
    /// The number of the line, from 1.
    pub line: usize,
    /// The JSON error.
    #[source]
    pub source: serde_json::Error,
}

impl History {
    /// Writes one line per event. Fails only if serialization fails.
    pub fn to_lines(&self) -> Result<String, serde_json::Error> {
        let mut text = String::new();
        for event in &self.events {
            text.push_str(&serde_json::to_string(event)?);
            text.push('\n');
        }
        Ok(text)
    }

    /// Parses the output of [`Self::to_lines`], ignoring empty lines.
    pub fn from_lines(text: &str) -> Result<Self, InvalidLine> {
        let mut events = Vec::new();
        for (at, line) in text
            .lines()
            .enumerate()
            .filter(|(_, line)| !line.trim().is_empty())
        {
            let event = serde_json::from_str(line).map_err(|source| InvalidLine {
                line: at + 1,
                source,
            })?;
            events.push(event);
        }

        Ok(Self { events })
    }
}

impl FromIterator<Event> for History {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> Self {
        Self {
            events: events.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::correct_history;

    #[test]
    fn history_survives_serialization() {
        let history = correct_history();
        assert_eq!(
            History::from_lines(&history.to_lines().unwrap()).unwrap(),
            history
        );
    }

    #[test]
    fn invalid_line_is_reported_by_number() {
        let text = format!(
            "{}\n{{\"event\":\"guess\"}}\n",
            correct_history().to_lines().unwrap()
        );
        let line = correct_history().events.len() + 2;
        assert_eq!(History::from_lines(&text).unwrap_err().line, line);
    }
}
