//! The last version of each export with individual endpoints. It is the base of the agent's
//! patches, and of those in the Raft log.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::{Command, Export, ExportPatch, Generation, ServiceId};

/// The versions that one publish stream has proposed, or found in the catalog.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<ServiceId, Arc<Export>>);

impl Versions {
    pub(super) fn new(exports: impl IntoIterator<Item = Arc<Export>>) -> Self {
        let patchable = exports.into_iter().filter(|export| export.is_patchable());
        Self(
            patchable
                .map(|export| (export.service.clone(), export))
                .collect(),
        )
    }

    /// The export that an agent's patch results in. `None` if the base is not the last version.
    pub(super) fn resolve(&self, base: Generation, patch: &ExportPatch) -> Option<Export> {
        patch.apply(
            self.0
                .get(&patch.export.service)
                .filter(|last| last.generation == base)?,
        )
    }

    /// Records a command that will be proposed. Returns a patch with the same effect, if there is
    /// one.
    pub(super) fn record(&mut self, command: &Command) -> Option<Command> {
        match command {
            Command::PutExport {
                instance,
                session,
                export,
            } if export.is_patchable() => {
                let last = self
                    .0
                    .insert(export.service.clone(), Arc::new(export.as_ref().clone()))?;

                // A patch for an older generation would hide the reason for its rejection.
                if export.generation <= last.generation {
                    return None;
                }

                let patch = ExportPatch::between(&last, export)?;
                let instance = instance.clone();
                let session = *session;

                Some(Command::PatchExport {
                    instance,
                    session,
                    base: last.generation,
                    patch: patch.into(),
                })
            }
            _ => {
                self.forget(command);
                None
            }
        }
    }

    /// Forgets the export that a command changes, because the catalog does not have that version.
    pub(super) fn forget(&mut self, command: &Command) {
        match command {
            Command::PutExport { export, .. } => self.0.remove(&export.service),
            Command::RemoveExport { service, .. } => self.0.remove(service),
            _ => None,
        };
    }
}

#[cfg(test)]
mod tests {
    use federation_model::{SessionNumber, testing};

    use super::*;

    #[test]
    fn log_gets_only_the_changed_address_of_a_whole_export() {
        let mut old = testing::export("east", "demo/db");
        old.endpoints = (1..=9)
            .map(|host| testing::endpoint(&format!("10.0.0.{host}")))
            .collect();
        let mut new = Export {
            generation: Generation(old.generation.0 + 1),
            ..old.clone()
        };
        new.endpoints[4].ready = false;

        let put = Command::PutExport {
            instance: testing::instance(1),
            session: SessionNumber(1),
            export: new.clone().into(),
        };
        let recorded = Versions::new([Arc::new(old.clone())]).record(&put);
        let Some(Command::PatchExport { patch, .. }) = recorded else {
            panic!("expected a patch")
        };
        assert_eq!(patch.export.endpoints.len(), 1);
        assert_eq!(patch.apply(&old), Some(new));
    }
}
