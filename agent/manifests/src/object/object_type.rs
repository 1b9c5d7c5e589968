//! Finds the kind of a document, or why it is not read.

use agent_objects::source_state::Reason;
use agent_objects::{AnyKind, FILE_KINDS, FieldPath, Finding, KINDS, Resource};
use federation_model::spelling::nearest;

use crate::istio;
use crate::yaml::Node;

/// What `apiVersion` and `kind` say.
pub(super) enum Type<'a> {
    Object(&'static AnyKind),
    /// A `v1` List and its items.
    List(&'a [Node]),
    /// Another kind, and why it is not read.
    Unused(Reason, String),
}

pub(super) const SECURITY_API: &str = "security.istio.io";

pub(super) fn type_of(node: &Node) -> Result<Type<'_>, Finding> {
    let text = |key: &str| match node.get(key) {
        None => Err(Finding::new(
            FieldPath::of(&[key]),
            "is missing: not a Kubernetes object",
        )),
        Some(value) => value
            .text()
            .ok_or_else(|| Finding::new(FieldPath::of(&[key]), "is not a text")),
    };

    let kind = text("kind")?;
    let api_version = text("apiVersion")?;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    if (group, version, kind) == ("", "v1", "List") {
        let items = node.get("items").and_then(Node::items);
        return items
            .map(Type::List)
            .ok_or_else(|| Finding::new(FieldPath::of(&["items"]), "is not a list"));
    }

    if kind == "EnvoyFilter" && istio::is_built_in_filter(&node.to_json()) {
        let message = format!(
            "{kind} is not needed: {}",
            istio::INSTEAD_OF_BUILT_IN_FILTER
        );
        return Ok(Type::Unused(Reason::NotSupported, message));
    }

    if kind == "Ingress" && istio::ingress_class(&node.to_json()) == Some(istio::CLASS) {
        return Ok(Type::Unused(
            Reason::NotSupported,
            istio::INSTEAD_OF_INGRESS.to_owned(),
        ));
    }

    let known = KINDS
        .iter()
        .chain(FILE_KINDS)
        .find(|known| known.resource.group == group && known.resource.kind == kind);

    match known {
        Some(known) if known.resource.versions.contains(&version) => Ok(Type::Object(known)),
        Some(known) => {
            let versions = known.resource.versions.join(" or ");
            let message = format!("{kind} is read in version {versions} of its group only");
            Err(Finding::new(FieldPath::of(&["apiVersion"]), message))
        }
        None if group == SECURITY_API => Err(Finding::new(
            FieldPath::of(&["kind"]),
            "is not AuthorizationPolicy, PeerAuthentication or RequestAuthentication",
        )),
        None if let Some(meant) = misspelled(group, kind) => {
            let version = meant.versions.first().copied().unwrap_or_default();
            let message = format!(
                "is unknown; did you mean {} of {}?",
                meant.kind,
                meant.api_version(version)
            );
            Ok(Type::Unused(Reason::NotSupported, message))
        }
        None => {
            let short = |text: &str| text.chars().take(64).collect::<String>();
            let kind = short(kind);
            let api_version = short(api_version);

            Ok(if kind == "IstioOperator" {
                Type::Unused(
                    Reason::NotSupported,
                    format!(
                        "{kind} has no effect here: isthmus migrate turns it into chart values"
                    ),
                )
            } else if istio::is_mesh_api(group) || group == "isthmus.dev" {
                // Users expect an effect.
                let message =
                    format!("{kind} ({api_version}) has no effect: Isthmus does not support it");
                Type::Unused(Reason::NotSupported, message)
            } else {
                Type::Unused(
                    Reason::NotRead,
                    format!("{kind} ({api_version}) is not read by this source"),
                )
            })
        }
    }
}

/// The kind of Isthmus, or ServiceExport, that a document with an unknown type stands for.
fn misspelled(group: &str, kind: &str) -> Option<&'static Resource> {
    let own = KINDS.iter().map(|known| &known.resource);
    let mut own = own.filter(|known| known.is_of_isthmus() || known.kind == "ServiceExport");
    let name = nearest(kind, own.clone().map(|known| known.kind))?;

    // Other projects have kinds with these names, and a ServiceImport is no misspelling.
    let project = group.split('.').next()?;
    if kind == "ServiceImport" || nearest(project, ["isthmus", "multicluster"]).is_none() {
        return None;
    }

    own.find(|known| known.kind == name)
}
