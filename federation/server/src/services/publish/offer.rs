//! Compares offered exports with the catalog, so that an agent sends only what differs.

use std::sync::Arc;

use federation_api::content_hash::ContentHash;
use federation_api::federation as wire;
use federation_model::{Bundle, ClusterId, Export, Revision, ServiceId, State};

/// Maximum number of exports in one offer.
pub(super) const MAX_OFFERED_EXPORTS: usize = 256;

/// The catalog's version of the offered exports. Hashed later, so that the catalog is locked
/// briefly.
#[derive(Debug)]
pub(super) struct CatalogEntries {
    exports: Vec<Option<Arc<Export>>>,
    bundle: Option<Bundle>,
    revision: Revision,
}

impl CatalogEntries {
    /// Looks up `services`, in the order of the offer. An invalid name (`None`) has no entry.
    pub(super) fn lookup(
        state: &State,
        cluster: &ClusterId,
        services: &[Option<ServiceId>],
    ) -> Self {
        let export =
            |service: &Option<ServiceId>| state.export(service.as_ref()?, cluster).cloned();
        let domain = state.cluster(cluster).map(|cluster| &cluster.trust_domain);
        Self {
            exports: services.iter().map(export).collect(),
            bundle: domain.and_then(|domain| state.bundle(domain)).cloned(),
            revision: state.revision(),
        }
    }

    /// Compares content hashes.
    pub(super) fn compare(&self, offer: &wire::Offer) -> wire::Compared {
        let known =
            |(present, offered): (&Option<Arc<Export>>, &wire::OfferedExport)| wire::Known {
                generation: present.as_ref().map(|present| present.generation.0),
                same: present.as_ref().is_some_and(|present| {
                    ContentHash::of_export(present).is(&offered.content_hash)
                }),
            };

        let bundle = self.bundle.as_ref();
        wire::Compared {
            exports: self.exports.iter().zip(&offer.exports).map(known).collect(),
            bundle_same: bundle
                .is_some_and(|bundle| ContentHash::of_bundle(bundle).is(&offer.bundle_hash)),
            revision: self.revision.0,
        }
    }
}
