//! The values for NAT, relays, HTTP proxies and port 443.
#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test knows the objects of the chart"
)]

use serde_json::{Value, json};

use super::rendered;

/// The objects of the chart, without the CRDs.
struct Objects(Vec<Value>);

fn render(file: &str, values: &str) -> anyhow::Result<Objects> {
    let groups = [
        "isthmus",
        "multicluster",
        "about",
        "istioNetworking",
        "istioSecurity",
        "istioTelemetry",
    ];

    let without_crds = groups.map(|group| format!("crds.{group}=false")).join(",");
    rendered(
        &format!("{file}-values.yaml"),
        &["--set", &without_crds, "--set", values],
    )
    .map(Objects)
}

impl Objects {
    /// `name` lacks the prefix `isthmus-`.
    fn get(&self, kind: &str, name: &str) -> &Value {
        let is_match =
            |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == format!("isthmus-{name}");
        self.0.iter().find(is_match).unwrap_or(&Value::Null)
    }

    fn config(&self, name: &str) -> toml::Table {
        self.get("ConfigMap", name)["data"][format!("{name}.toml")]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    }

    fn connectivity(&self) -> Value {
        json!(self.config("agent")["connectivity"])
    }

    fn pod(&self, name: &str) -> &Value {
        &self.get("Deployment", name)["spec"]["template"]
    }

    fn variable(&self, pod: &str, name: &str) -> &Value {
        let all = self.pod(pod)["spec"]["containers"][0]["env"]
            .as_array()
            .unwrap();
        all.iter()
            .find(|it| it["name"] == name)
            .unwrap_or(&Value::Null)
    }
}

#[test]
fn release_with_reused_values_gets_only_the_internal_port() {
    let objects = render("agent", "connectivity=null,httpProxy=null").unwrap();
    assert_eq!(objects.connectivity(), json!({"internal_port": 15_444}));
    assert_eq!(
        objects.config("gateway")["internal_listen"].as_str(),
        Some("0.0.0.0:15444")
    );

    let service = &objects.get("Service", "gateway")["spec"];
    assert_eq!(service["type"], "LoadBalancer");
    assert_eq!(
        service["ports"],
        json!([{"name": "mtls", "port": 15_443, "targetPort": "mtls"}])
    );

    assert!(objects.variable("agent", "HTTPS_PROXY").is_null());
    assert_eq!(
        render("agent", "gateway.enabled=false")
            .unwrap()
            .connectivity(),
        json!({})
    );
}

#[test]
fn cluster_without_inbound_address_has_no_load_balancer_unless_it_asks() {
    let objects = render("nat", "gateway.service.type=LoadBalancer").unwrap();
    let private = ["10.0.0.5:15443", "[fd00::5]:15443"];
    assert_eq!(
        objects.connectivity(),
        json!({"inbound": false, "relays": ["east", "south"], "private_gateways": private, "internal_port": 15_444, "http_proxy": true})
    );

    let service = objects.get("Service", "gateway");
    assert!(
        service["spec"]["type"] == "ClusterIP" && !service.to_string().contains("alancer"),
        "{service}"
    );

    let from_pods = json!({"from": [{"namespaceSelector": {}}], "ports": [{"port": 15_444}]});
    assert!(
        objects.get("NetworkPolicy", "gateway")["spec"]["ingress"]
            .as_array()
            .unwrap()
            .contains(&from_pods)
    );

    let kept = render("nat", "connectivity.keepServiceType=true").unwrap();
    assert_eq!(
        kept.get("Service", "gateway")["spec"]["type"],
        "LoadBalancer"
    );
}

#[test]
fn url_of_the_proxy_is_only_in_a_secret_and_its_change_replaces_the_pods() {
    let objects = render("nat", "clusterDomain=corp.internal").unwrap();
    let changed = render(
        "nat",
        "clusterDomain=corp.internal,httpProxy.url=http://user:2@proxy.example:3128",
    )
    .unwrap();

    assert!(!json!(objects.0).to_string().contains("secret-1"));
    assert!(objects.get("Secret", "http-proxy")["data"]["url"].is_string());

    let existing = render("nat", "httpProxy.url=,httpProxy.existingSecret=own").unwrap();
    assert!(existing.get("Secret", "http-proxy").is_null());

    for pod in ["agent", "gateway"] {
        for (objects, name) in [(&objects, "isthmus-http-proxy"), (&existing, "own")] {
            let reference = &objects.variable(pod, "HTTPS_PROXY")["valueFrom"]["secretKeyRef"];
            assert_eq!(reference, &json!({"name": name, "key": "url"}));
        }

        let bypass = objects.variable(pod, "NO_PROXY")["value"].as_str().unwrap();
        for entry in [
            "$(KUBERNETES_SERVICE_HOST)",
            ".svc",
            ".corp.internal",
            "10.0.0.0/8",
        ] {
            assert!(bypass.split(',').any(|it| it == entry), "{bypass}");
        }

        assert_ne!(objects.pod(pod), changed.pod(pod));
    }
}

#[test]
fn relay_and_server_listen_on_port_443() {
    let objects = render("options", "region=eu").unwrap();
    let ports = |name| {
        let all = objects.get("Service", name)["spec"]["ports"]
            .as_array()
            .unwrap();
        Value::from_iter(
            all.iter()
                .map(|port| json!([port["port"], port["targetPort"]])),
        )
    };

    assert_eq!(ports("gateway"), json!([[443, "mtls"]]));
    assert_eq!(
        ports("server"),
        json!([[7400, "api"], [443, "api"], [7401, "raft"]])
    );

    assert_eq!(objects.connectivity()["relay"], true);
    assert_eq!(
        objects.config("gateway")["limits"]["relay_connections"].as_integer(),
        Some(100)
    );
}

#[test]
fn contradicting_values_are_rejected_without_the_password() {
    for (file, values, expected) in [
        (
            "full",
            "connectivity.inbound=false",
            "cannot run a federation server",
        ),
        (
            "nat",
            "connectivity.relay=true",
            "a relay needs east-west gateways",
        ),
        ("nat", "httpProxy.existingSecret=own", "are both set"),
        (
            "nat",
            "httpProxy.url=socks5://user:secret-1@proxy.example",
            "httpProxy.url is invalid",
        ),
        (
            "nat",
            "connectivity.privateGateways={gateway.example:443}",
            "privateGateways",
        ),
    ] {
        let error = render(file, values)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        assert!(
            error.contains(expected) && !error.contains("secret-1"),
            "{values}: {error}"
        );
    }
}
