//! Tells a cut link from east-west gateways that respond to no cluster.

use federation_model::ids::ClusterId;
use federation_model::link::Link;
use federation_model::recovery::Recovery;

use super::calls::{CallerView, Cause};

/// Maximum number of other clusters whose links are compared.
const MAX_WITNESSES: usize = 8;

/// For this many milliseconds after a recovery, a link proves nothing: clusters notice a restarted
/// gateway one after another.
const SETTLING_MILLIS: u64 = 30_000;

impl CallerView<'_> {
    /// Why the gateways of `exporter` do not respond to this cluster.
    pub(super) fn unreachable_cause(&self, exporter: &ClusterId) -> Cause {
        let others = self
            .signals
            .keys()
            .filter(|other| *other != self.cluster && *other != exporter);
        let witnesses: Vec<&Link> = others
            .filter_map(|other| self.measured_link(other, exporter))
            .take(MAX_WITNESSES)
            .collect();

        let is_link_down = if witnesses.is_empty() {
            self.measured_link(exporter, self.cluster)
                .is_some_and(|reverse| !reverse.is_reachable())
        } else {
            witnesses.iter().any(|link| self.is_settled(link))
        };

        if is_link_down {
            Cause::LinkDown
        } else {
            Cause::GatewaysUnreachable
        }
    }

    /// `None` unless `from` measures the link at present.
    fn measured_link(&self, from: &ClusterId, to: &ClusterId) -> Option<&Link> {
        let signals = self.signals.get(from)?;
        if signals.disconnected_since.is_some() || signals.gateways_stopped {
            return None;
        }
        signals.inputs.links.get(to)
    }

    fn is_settled(&self, link: &Link) -> bool {
        match link.recovery {
            Recovery::Stable => true,
            Recovery::Recovered { since } => self.now.since(since) >= SETTLING_MILLIS,
            Recovery::Down { .. } => false,
        }
    }
}
