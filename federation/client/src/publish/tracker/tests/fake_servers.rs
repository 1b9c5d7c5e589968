//! A model of the servers.

use super::*;

/// Applies requests of one cluster like `State::apply`.
#[derive(Default)]
pub(super) struct FakeServers {
    pub(super) exports: BTreeMap<String, (u64, String)>,
    /// Exports that the current stream has offered or sent.
    pub(super) mentioned: Vec<String>,
    pub(super) revision: u64,
}

impl FakeServers {
    pub(super) fn handle(&mut self, request: &Request) -> wire::PublishResponse {
        self.revision += 1;

        match request {
            Request::Hello(_) => self.mentioned.clear(),
            Request::Offer(offer) => return self.compare(offer),
            Request::Patch(patch) => {
                let put = patch.export.clone().unwrap();
                let stored = self.exports.get(&put.service.as_ref().unwrap().name);
                if stored.is_none_or(|(generation, _)| *generation != patch.base_generation) {
                    return refused(request, federation_api::UNKNOWN_BASE);
                }

                // The exports differ only by a label, and a patch has all labels.
                return self.handle(&Request::Put(put));
            }
            Request::Put(put) => {
                let name = put.service.as_ref().unwrap().name.clone();
                self.mentioned.push(name.clone());

                if self
                    .exports
                    .get(&name)
                    .is_some_and(|(generation, _)| *generation > put.generation)
                {
                    return refused(request, "stale_generation");
                }

                self.exports
                    .insert(name, (put.generation, put.labels["label"].clone()));
            }
            Request::Remove(remove) => {
                let name = &remove.service.as_ref().unwrap().name;
                if self
                    .exports
                    .get(name)
                    .is_some_and(|(generation, _)| *generation > remove.generation)
                {
                    return refused(request, "stale_generation");
                }

                self.exports.remove(name);
            }
            Request::SyncPoint(_) => self.exports.retain(|name, _| self.mentioned.contains(name)),
            Request::Bundle(_) => {}
        }

        committed(request, self.revision)
    }

    fn compare(&mut self, offer: &wire::Offer) -> wire::PublishResponse {
        let mut exports = Vec::new();
        for offered in &offer.exports {
            let name = offered.service.as_ref().unwrap().name.clone();
            exports.push(match self.exports.get(&name) {
                Some((generation, label)) => wire::Known {
                    generation: Some(*generation),
                    same: ContentHash::of_export(&export(&name, label)).is(&offered.content_hash),
                },
                None => wire::Known::default(),
            });
            self.mentioned.push(name);
        }

        let compared = wire::Compared {
            exports,
            bundle_same: false,
            revision: self.revision,
        };

        wire::PublishResponse {
            message: Some(Response::Compared(compared)),
        }
    }
}
