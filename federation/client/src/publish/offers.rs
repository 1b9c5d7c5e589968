//! Offers: content hashes of exports, sent at the start of a stream so that unchanged exports are
//! not sent again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use federation_api::content_hash::ContentHash;
use federation_api::federation as wire;
use federation_model::{Bundle, Export, ServiceId};

/// Maximum number of exports in one offer; the servers accept no more.
const MAX_EXPORTS: usize = 256;

/// The offers of one stream.
#[derive(Debug)]
pub(super) struct Offers {
    /// Offers that are not sent yet, by number.
    pending: BTreeMap<usize, Vec<ServiceId>>,
    /// Offers without a response, oldest first.
    sent: VecDeque<SentOffer>,
}

/// The offered items as they were when the offer was sent.
#[derive(Debug, Default)]
pub(super) struct SentOffer {
    pub(super) bundle: Option<Bundle>,
    pub(super) exports: Vec<(ServiceId, Arc<Export>)>,
}

impl Offers {
    /// Divides exports into offers and returns the numbers of these. There is at least one offer,
    /// for the bundle.
    pub(super) fn new(services: Vec<ServiceId>) -> (Self, Vec<usize>) {
        let mut pending: BTreeMap<usize, Vec<ServiceId>> = services
            .chunks(MAX_EXPORTS)
            .map(<[_]>::to_vec)
            .enumerate()
            .collect();
        pending.entry(0).or_default();

        let numbers = pending.keys().copied().collect();
        (
            Self {
                pending,
                sent: VecDeque::new(),
            },
            numbers,
        )
    }

    /// Creates the message for an offer. The first one also contains the bundle.
    pub(super) fn send(
        &mut self,
        number: usize,
        bundle: Option<&Bundle>,
        current_export: impl Fn(&ServiceId) -> Option<Arc<Export>>,
    ) -> wire::Offer {
        let services = self.pending.remove(&number).unwrap_or_default();
        let exports: Vec<(ServiceId, Arc<Export>)> = services
            .into_iter()
            .filter_map(|id| current_export(&id).map(|export| (id, export)))
            .collect();

        let bundle = if number == 0 { bundle.cloned() } else { None };
        let offered = |(id, export): &(ServiceId, Arc<Export>)| wire::OfferedExport {
            service: Some(id.into()),
            content_hash: ContentHash::of_export(export).to_vec(),
        };

        let offer = wire::Offer {
            exports: exports.iter().map(offered).collect(),
            bundle_hash: bundle
                .as_ref()
                .map(|b| ContentHash::of_bundle(b).to_vec())
                .unwrap_or_default(),
        };

        self.sent.push_back(SentOffer { bundle, exports });
        offer
    }

    /// Takes the offer that belongs to the next response.
    pub(super) fn take_answered(&mut self) -> Option<SentOffer> {
        self.sent.pop_front()
    }

    /// Whether all offers were sent and answered.
    pub(super) fn is_done(&self) -> bool {
        self.pending.is_empty() && self.sent.is_empty()
    }
}
