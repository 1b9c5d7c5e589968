//! `GatewayClass`: which controller manages Gateways.

use serde::{Deserialize, Serialize};

use super::resource;
use crate::{Document, FieldPath, Finding, Kind, ObjectState, Resource};

/// `spec.controllerName` of the classes whose Gateways the agent manages.
pub const GATEWAY_CONTROLLER: &str = "isthmus.dev/gateway";

/// A GatewayClass of this controller.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GatewayClass {
    /// Whether it refers to an object with parameters. None are supported.
    pub has_parameters: bool,
    /// For its status.
    pub state: ObjectState,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    controller_name: String,
    parameters_ref: Option<serde::de::IgnoredAny>,
}

impl Kind for GatewayClass {
    const RESOURCE: Resource = Resource {
        namespaced: false,
        ..resource("GatewayClass", "GatewayClasses", &["v1", "v1beta1"])
    };

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        document.only_fields(
            &["spec"],
            &["controllerName", "description", "parametersRef"],
        )?;

        let Spec {
            controller_name,
            parameters_ref,
        } = document.spec()?;
        if controller_name != GATEWAY_CONTROLLER {
            let field = FieldPath::of(&["spec", "controllerName"]);
            return Err(Finding::unused(field, "names another controller"));
        }

        Ok(Self {
            has_parameters: parameters_ref.is_some(),
            state: ObjectState::read(document)?,
        })
    }
}
