//! The objects that run the Envoys of a Gateway.

mod drain;
mod services;

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use serde_json::{Value, json};

pub use self::services::{Exposure, ServiceType, internal_name};
use crate::options::PodOptions;
use crate::{Settings, as_object, containers};

/// The label with the name of the Gateway (GEP-1762).
pub const GATEWAY_LABEL: &str = "gateway.networking.k8s.io/gateway-name";
/// The label of objects that the agent creates for Gateways.
pub const MANAGED_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "isthmus-gateway");
/// Longest name of a Service.
const MAX_NAME: usize = 63;

/// A Gateway, as far as its Envoys need to know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatewayPods {
    /// The namespace of the Gateway and of its Envoys.
    pub namespace: String,
    /// Its name. For Gateways of Istio, which share Envoys, their selector as in `istio=ingressgateway`.
    pub name: String,
    /// Its uid, so that its deletion deletes the Envoys. `None` for Gateways of Istio.
    pub uid: Option<String>,
    /// Labels for all objects.
    pub labels: BTreeMap<String, String>,
    /// Annotations for all objects.
    pub annotations: BTreeMap<String, String>,
    /// Its ports, and whether each is for UDP.
    pub ports: Vec<(NonZeroU16, bool)>,
    /// How clients reach it.
    pub exposure: Exposure,
}

/// The name of the ServiceAccount, the Deployment and the Service for a Gateway. A long name, or one with dots, is replaced by a
/// hash, because it cannot be the name of a Service. For `istio=ingressgateway`, the name is that of Istio: `istio-ingressgateway`.
pub fn resource_name(gateway: &str) -> String {
    let name = match gateway.split_once('=') {
        None => format!("{gateway}-isthmus"),
        Some(("istio", value)) => format!("istio-{value}"),
        Some(("app", value)) => value.to_owned(),
        Some(_) => String::new(),
    };
    let begins_with_letter = name.starts_with(|c: char| c.is_ascii_lowercase());
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.len() <= MAX_NAME && begins_with_letter && name.chars().all(is_allowed) {
        return name;
    }
    // FNV-1a: stable in all releases.
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let hash = gateway.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    format!("gateway-{hash:016x}-isthmus")
}

impl GatewayPods {
    /// The ServiceAccount, the Deployment and the Services. There is no Service without ports.
    pub fn objects(&self, settings: &Settings) -> Vec<Value> {
        let account = self.object("v1", "ServiceAccount", json!({ "automountServiceAccountToken": false }));
        let deployment = self.object("apps/v1", "Deployment", json!({ "spec": self.deployment(settings) }));
        [account, deployment].into_iter().chain(self.services()).collect()
    }

    /// Labels are shorter than names. Those for Gateways of Istio differ from the names of other Gateways.
    fn label(&self) -> String {
        let label = self.name.replace('=', "_");
        let is_valid = label.len() <= MAX_NAME && !label.contains([',', '/']);
        if is_valid { label } else { resource_name(&self.name) }
    }

    fn metadata(&self) -> Value {
        let own = [(MANAGED_LABEL.0, MANAGED_LABEL.1.to_owned()), (GATEWAY_LABEL, self.label())];
        let mut labels = self.labels.clone();
        labels.extend(own.map(|(name, value)| (name.to_owned(), value)));
        json!({ "labels": labels, "annotations": self.annotations })
    }

    fn object(&self, version: &str, kind: &str, fields: Value) -> Value {
        let mut metadata = self.metadata();
        let owner = self.uid.as_ref().map(|uid| {
            json!({
                "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": self.name, "uid": uid,
            })
        });
        as_object(&mut metadata).extend([
            ("name".to_owned(), resource_name(&self.name).into()),
            ("namespace".to_owned(), self.namespace.clone().into()),
            ("ownerReferences".to_owned(), json!(owner.as_slice())),
        ]);
        let mut object = json!({ "apiVersion": version, "kind": kind, "metadata": metadata });
        as_object(&mut object).extend(fields.as_object().cloned().unwrap_or_default());
        object
    }

    /// The number of pods is not set, so that others can scale the Deployment.
    fn deployment(&self, settings: &Settings) -> Value {
        let mut metadata = self.metadata();
        if let Some(labels) = metadata.get_mut("labels") {
            as_object(labels).insert("isthmus.dev/inject".to_owned(), "disabled".into());
        }
        let mut envoy = containers::proxy(settings, &PodOptions::default(), &[], true);
        let fields = as_object(&mut envoy);
        fields.remove("restartPolicy");
        fields.insert("lifecycle".to_owned(), json!({ "preStop": drain::hook() }));
        json!({
            "selector": { "matchLabels": { GATEWAY_LABEL: self.label() } },
            "template": {
                "metadata": metadata,
                "spec": {
                    "serviceAccountName": resource_name(&self.name),
                    "automountServiceAccountToken": false,
                    "containers": [envoy],
                    "volumes": [containers::volume(settings)],
                    // Envoy listens on the ports of the Gateway, also below 1024, without a privilege.
                    "securityContext": {
                        "sysctls": [{ "name": "net.ipv4.ip_unprivileged_port_start", "value": "0" }],
                    },
                    "terminationGracePeriodSeconds": drain::SECONDS,
                },
            },
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn names_fit_a_service() {
        assert_eq!(resource_name("web"), "web-isthmus");
        for name in ["a.b", "1a", &"a".repeat(200)] {
            let resource = resource_name(name);
            assert!(resource.starts_with("gateway-") && resource.len() <= MAX_NAME, "{resource}");
        }
        assert_ne!(resource_name("a.b"), resource_name("a.c"));
        assert_eq!(resource_name("istio=ingressgateway"), "istio-ingressgateway");
        assert_eq!(resource_name("app=own"), "own");
        for selector in ["istio=a,zone=b", "zone=b", "app=A"] {
            assert!(resource_name(selector).starts_with("gateway-"), "{selector}");
        }
    }

    #[test]
    fn objects_belong_to_the_gateway() {
        let settings = Settings {
            cluster: "east".parse().unwrap(),
            trust_domain: "east.lab".parse().unwrap(),
            agent: "isthmus-agent.isthmus-system.svc:15012".to_owned(),
            ca_config_map: "isthmus-ca".to_owned(),
            proxy_image: "envoy".to_owned(),
            capture_image: None,
            istio_annotations: false,
        };
        let pods = GatewayPods {
            namespace: "shop".to_owned(),
            name: "web".to_owned(),
            uid: Some("u".to_owned()),
            labels: [("team".to_owned(), "a".to_owned())].into(),
            annotations: BTreeMap::new(),
            ports: vec![(80.try_into().unwrap(), false), (53.try_into().unwrap(), true)],
            exposure: Exposure { service_type: ServiceType::ClusterIP, ..Exposure::default() },
        };
        let objects = pods.objects(&settings);
        for object in &objects {
            assert_eq!(object["metadata"]["ownerReferences"][0]["uid"], "u");
            assert_eq!(object["metadata"]["labels"]["team"], "a");
        }
        let [_, deployment, service] = objects.as_slice() else { panic!("{objects:?}") };
        assert_eq!(
            service["spec"]["ports"][1],
            json!({ "name": "udp-53", "port": 53, "targetPort": 53, "protocol": "UDP" })
        );
        let template = &deployment["spec"]["template"];
        assert_eq!(template["metadata"]["labels"][GATEWAY_LABEL], service["spec"]["selector"][GATEWAY_LABEL]);
        let bootstrap = template["spec"]["containers"][0]["args"][1].as_str().unwrap();
        let bootstrap: Value = serde_json::from_str(bootstrap).unwrap();
        assert_eq!(bootstrap["node"]["metadata"]["isthmus"]["gateway"], true);
        assert_eq!(GatewayPods { ports: Vec::new(), ..pods.clone() }.objects(&settings).len(), 2);

        let ports = [8080, 443, 8443].map(|port: u16| (port.try_into().unwrap(), false)).into();
        let shared = GatewayPods { name: "istio=ingressgateway".to_owned(), uid: None, ports, ..pods };
        let objects = shared.objects(&settings);
        let [account, _, service] = objects.as_slice() else { panic!("{objects:?}") };
        assert_eq!(account["metadata"]["ownerReferences"], json!([]));
        assert_eq!(service["spec"]["selector"][GATEWAY_LABEL], "istio_ingressgateway");
        let ports = service["spec"]["ports"].as_array().unwrap().iter();
        let ports = ports.map(|port| (port["port"].as_u64().unwrap(), port["targetPort"].as_u64().unwrap()));
        assert_eq!(ports.collect::<Vec<_>>(), [(8080, 8080), (443, 443), (8443, 8443), (80, 8080)]);
    }
}
