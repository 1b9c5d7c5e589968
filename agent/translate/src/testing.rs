//! Translations for tests.

#[cfg(test)]
pub(crate) mod resources;

use std::sync::Arc;

use agent_data_plane::testing::gateway_config;
use agent_ir::Clusterset;
use agent_objects::LocalObjects;
use agent_policy::ByNamespace;

use crate::cluster::MeshObjects;
use crate::{Input, Translation, Translator};

/// The clusterset of `east`, without services and CAs.
pub fn clusterset() -> Clusterset {
    Clusterset::new(gateway_config("east").trust)
}

/// Translates resources once, with default settings and without Secrets.
pub fn translate(objects: &LocalObjects, mesh: MeshObjects, clusterset: Clusterset) -> Translation {
    Translator::default().translate(Input {
        objects,
        mesh: &mesh.into(),
        clusterset: &clusterset.into(),
        shared_policies: &ByNamespace::new(),
        jwks: &Arc::default(),
        contents: &Arc::default(),
        envoys: &Arc::default(),
    })
}
