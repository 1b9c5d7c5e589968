//! Changes of a link, and its state.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::site::Site;
use crate::network::Quality;
use crate::network::quality::{Bandwidth, Loss};

/// Whether a link carries traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkStatus {
    /// Traffic passes.
    Up,
    /// Traffic is held without closing connections, as if all packets were lost.
    Down,
    /// Open connections are reset, and new ones are refused.
    Reset,
    /// SYNs are lost, so new connections wait while open ones work. Only with real packets.
    DropSyn,
}

/// A change of one link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkChange {
    /// Set the status of both directions and keep the quality.
    #[serde(rename = "passage")]
    Status(LinkStatus),
    /// Drop the traffic from the first end to the second.
    CutOneWay,
    /// Restore status and quality as they were when the lab started.
    Heal,
    /// Set the quality and keep the status.
    #[serde(rename = "worse")]
    Quality(QualityChange),
}

/// New values for a link's quality. Absent values stay as they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct QualityChange {
    /// The round-trip time.
    pub delay: Option<Duration>,
    /// The largest random delay that is added in each direction.
    pub jitter: Option<Duration>,
    /// The packet loss.
    pub loss: Option<Loss>,
    pub bandwidth: Option<Bandwidth>,
}

/// The present state of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    /// The names of its two ends.
    pub between: [String; 2],
    /// Whether it carries traffic.
    #[serde(rename = "passage")]
    pub status: LinkStatus,
    /// Its delay, jitter, loss and bandwidth.
    pub quality: Quality,
    /// The ends whose traffic a one-way cut drops.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_from: Vec<String>,
}

/// The state of one link.
#[derive(Debug, Clone)]
pub(super) struct Link {
    /// The quality given by `--wan`, which `heal` restores.
    initial: Quality,
    pub(super) quality: Quality,
    status: LinkStatus,
    cut_from: BTreeSet<Site>,
}

impl Link {
    pub(super) fn new(quality: Quality) -> Self {
        Self {
            initial: quality,
            quality,
            status: LinkStatus::Up,
            cut_from: BTreeSet::new(),
        }
    }

    pub(super) fn status_from(&self, sender: &Site) -> LinkStatus {
        if self.cut_from.contains(sender) {
            LinkStatus::Down
        } else {
            self.status
        }
    }

    pub(super) fn change(&mut self, change: &LinkChange, first_end: Site) {
        match change {
            LinkChange::Status(status) => {
                self.status = *status;
                self.cut_from.clear();
            }
            LinkChange::CutOneWay => {
                self.cut_from.insert(first_end);
            }
            LinkChange::Heal => *self = Self::new(self.initial),
            LinkChange::Quality(new) => {
                let old = self.quality;
                self.quality = Quality {
                    round_trip: new.delay.unwrap_or(old.round_trip),
                    jitter: new.jitter.unwrap_or(old.jitter),
                    loss: new.loss.unwrap_or(old.loss),
                    bandwidth: new.bandwidth.or(old.bandwidth),
                };
            }
        }
    }

    pub(super) fn state(&self, ends: &[Site; 2]) -> LinkState {
        let name = |site: &Site| site.as_str().to_owned();
        let between = ends.each_ref().map(name);
        let cut_from = self.cut_from.iter().map(name).collect();

        LinkState {
            between,
            status: self.status,
            quality: self.quality,
            cut_from,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_and_quality_change_separately_and_heal_restores_both() {
        let mut link = Link::new("80ms,1%".parse().unwrap());
        let mut after = |change| {
            link.change(&change, Site::Servers);
            (link.status, link.quality.to_string())
        };

        let slower = QualityChange {
            delay: Some(Duration::from_millis(200)),
            ..QualityChange::default()
        };
        assert_eq!(
            after(LinkChange::Status(LinkStatus::Down)),
            (LinkStatus::Down, "80ms,1%".to_owned())
        );

        assert_eq!(
            after(LinkChange::Quality(slower)),
            (LinkStatus::Down, "200ms,1%".to_owned())
        );
        assert_eq!(
            after(LinkChange::Status(LinkStatus::Up)),
            (LinkStatus::Up, "200ms,1%".to_owned())
        );

        assert_eq!(
            after(LinkChange::Status(LinkStatus::Reset)),
            (LinkStatus::Reset, "200ms,1%".to_owned())
        );
        assert_eq!(
            after(LinkChange::Heal),
            (LinkStatus::Up, "80ms,1%".to_owned())
        );
    }
}
