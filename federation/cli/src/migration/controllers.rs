//! Which Gateways, routes and Ingresses Istio serves, and which belong to other controllers.

use std::collections::{BTreeMap, BTreeSet};

use agent_manifests::istio::{CLASS, INSTEAD_OF_INGRESS, ingress_class, is_mesh_api};
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::Value;

use super::{Installation, Source};
use crate::json::Fields;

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
type Parent<'a> = [&'a str; 3];

#[derive(Default)]
pub(super) struct Controllers<'a> {
    /// The controller of each GatewayClass.
    gateway_classes: BTreeMap<&'a str, &'a str>,
    /// Whether each parent belongs to another controller.
    parents: BTreeMap<Parent<'a>, bool>,
    /// Those of Istio. The empty name stands for an Ingress without a class.
    ingress_classes: BTreeSet<String>,
}

impl<'a> Controllers<'a> {
    pub(super) fn new(sources: &'a [Source], installation: &Installation) -> Self {
        let of_kind = |kind: &'static str| {
            sources
                .iter()
                .map(|source| &source.object)
                .filter(move |object| gateway_kind(object) == kind)
        };

        let classes =
            of_kind("GatewayClass").map(|class| (class.name(), class.text("/spec/controllerName")));
        let mut controllers = Self {
            gateway_classes: classes.collect(),
            ..Self::default()
        };

        for kind in ["Gateway", "ListenerSet", "XListenerSet"] {
            for object in of_kind(kind) {
                let is_foreign = matches!(controllers.owner(object), Owner::Other);
                let parent = [kind, object.text("/metadata/namespace"), object.name()];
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

        for Source { object: class, .. } in sources
            .iter()
            .filter(|source| is_istio_ingress_class(&source.object))
        {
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

        match (object.text("/kind"), gateway_kind(object)) {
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
            (_, "GatewayClass") if object.text("/spec/controllerName").starts_with("istio.io/") => {
                istio(
                    Verdict::NotNeeded,
                    "Isthmus creates its own classes, so delete it when you remove Istio",
                )
            }
            (_, "Gateway") if !self.is_mesh_class(object.text("/spec/gatewayClassName")) => {
                Owner::Other
            }
            _ => {
                let namespace = object.text("/metadata/namespace");
                let parents = object
                    .list("/spec/parentRefs")
                    .iter()
                    .chain(object.pointer("/spec/parentRef"));
                let mut parents = parents.peekable();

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
    fn is_foreign(&self, parent: &Value, own_namespace: &str) -> bool {
        let kind = parent.at("/kind").as_str().unwrap_or("Gateway");
        let namespace = parent.at("/namespace").as_str().unwrap_or(own_namespace);
        let find = |namespace| {
            self.parents
                .get(&[kind, namespace, parent.text("/name")])
                .copied()
        };
        find(namespace).or_else(|| find("")).unwrap_or(false)
    }
}

/// The kind of an object of the Gateway API; otherwise empty.
fn gateway_kind(object: &Value) -> &str {
    let api = object.text("/apiVersion");
    if is_mesh_api(api) && api.starts_with("gateway.") {
        object.text("/kind")
    } else {
        ""
    }
}

fn is_istio_ingress_class(object: &Value) -> bool {
    object.text("/kind") == "IngressClass" && object.text("/spec/controller") == INGRESS_CONTROLLER
}
