//! Which Gateways, routes and Ingresses Istio serves, and which belong to other controllers.

use std::collections::{BTreeMap, BTreeSet};

use agent_manifests::istio::{CLASS, INSTEAD_OF_INGRESS, ingress_class, is_mesh_api};
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::Value;

use super::pointer::Fields;
use super::specs::{GatewayApiSpec, ParentRef, spec_of};
use super::{Installation, Source};
use crate::json::decode_lossy;
use crate::kubernetes::{Object, api_version_of, kind_of};

const INGRESS_CONTROLLER: &str = "istio.io/ingress-controller";

/// The controller of an object.
pub(super) enum Owner {
    /// It does not depend on a class, or Isthmus takes over its class.
    Mesh,
    /// Only Istio serves it.
    Istio(Comparison),
    /// It continues to work without Istio.
    Other,
}

/// The kind, namespace and name of a Gateway or a ListenerSet.
type Parent = [String; 3];

#[derive(Default)]
pub(super) struct Controllers {
    /// The controller of each GatewayClass.
    gateway_classes: BTreeMap<String, String>,
    /// Whether each parent belongs to another controller.
    parents: BTreeMap<Parent, bool>,
    /// Those of Istio. The empty name stands for an Ingress without a class.
    ingress_classes: BTreeSet<String>,
}

impl Controllers {
    pub(super) fn new(sources: &[Source], installation: &Installation) -> Self {
        let with_kind = |kind: &'static str| {
            sources
                .iter()
                .map(|source| &source.object)
                .filter(move |object| gateway_kind(object) == kind)
        };

        let classes = with_kind("GatewayClass")
            .map(decode_lossy::<Object<GatewayApiSpec>>)
            .map(|class| (class.metadata.name, class.spec.controller_name));
        let mut controllers = Self {
            gateway_classes: classes.collect(),
            ..Self::default()
        };

        for kind in ["Gateway", "ListenerSet", "XListenerSet"] {
            for object in with_kind(kind) {
                let is_foreign = matches!(controllers.owner(object), Owner::Other);
                let metadata = decode_lossy::<Object>(object).metadata;
                let parent = [kind.to_owned(), metadata.namespace, metadata.name];
                *controllers.parents.entry(parent).or_insert(true) &= is_foreign;
            }
        }

        let mut names = vec![CLASS];
        for config in &installation.mesh_configs {
            names.extend(config.at("/ingressClass").as_str());
            if config.text("/ingressControllerMode") == "DEFAULT" {
                names.push("");
            }
        }

        let classes: Vec<Object> = sources
            .iter()
            .filter(|source| is_istio_ingress_class(&source.object))
            .map(|source| decode_lossy(&source.object))
            .collect();
        for class in &classes {
            names.push(class.name());
            if class.annotation("ingressclass.kubernetes.io/is-default-class") == "true" {
                names.push("");
            }
        }

        Self {
            ingress_classes: names.into_iter().map(str::to_owned).collect(),
            ..controllers
        }
    }

    pub(super) fn owner(&self, object: &Value) -> Owner {
        let istio =
            |verdict, detail: &str| Owner::Istio(Comparison::same(object).with(verdict, detail));

        let Object { metadata, spec, .. } = decode_lossy::<Object<GatewayApiSpec>>(object);
        let class = spec.gateway_class_name.as_deref().unwrap_or_default();

        match (kind_of(object), gateway_kind(object)) {
            ("Ingress", _)
                if self
                    .ingress_classes
                    .contains(ingress_class(object).unwrap_or_default()) =>
            {
                istio(Verdict::Unsupported, INSTEAD_OF_INGRESS)
            }
            _ if is_istio_ingress_class(object) => istio(Verdict::Unsupported, INSTEAD_OF_INGRESS),
            ("Ingress" | "IngressClass", _) => Owner::Other,
            (_, "") => Owner::Mesh,
            (_, "GatewayClass") if spec.controller_name.starts_with("istio.io/") => istio(
                Verdict::NotNeeded,
                "Isthmus creates its own classes, so delete it when you remove Istio",
            ),
            (_, "Gateway") if !self.is_mesh_class(class) => Owner::Other,
            _ => {
                let namespace = &metadata.namespace;
                let mut parents = spec.parent_refs.iter().chain(&spec.parent_ref).peekable();

                if parents.peek().is_some()
                    && parents.all(|parent| self.is_foreign(parent, namespace))
                {
                    Owner::Other
                } else {
                    Owner::Mesh
                }
            }
        }
    }

    fn is_mesh_class(&self, name: &str) -> bool {
        match self.gateway_classes.get(name) {
            Some(controller) => {
                controller.starts_with("istio.io/") || controller.starts_with("isthmus.dev/")
            }
            None => matches!(name.split('-').next(), Some(CLASS | "isthmus")),
        }
    }

    /// A parent that is not in the input can belong to Istio. In files, a parent can lack its
    /// namespace.
    fn is_foreign(&self, parent: &ParentRef, own_namespace: &str) -> bool {
        let kind = parent.kind.as_deref().unwrap_or("Gateway");
        let namespace = parent.namespace.as_deref().unwrap_or(own_namespace);
        let find = |namespace: &str| {
            self.parents
                .get(&[kind, namespace, &parent.name].map(str::to_owned))
                .copied()
        };
        find(namespace).or_else(|| find("")).unwrap_or(false)
    }
}

/// The kind of an object of the Gateway API; otherwise empty.
fn gateway_kind(object: &Value) -> &str {
    let api = api_version_of(object);
    if is_mesh_api(api) && api.starts_with("gateway.") {
        kind_of(object)
    } else {
        ""
    }
}

fn is_istio_ingress_class(object: &Value) -> bool {
    kind_of(object) == "IngressClass"
        && spec_of::<GatewayApiSpec>(object).controller == INGRESS_CONTROLLER
}
