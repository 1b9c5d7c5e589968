//! A sidecar reaches other clusters only if the policies of the local pods admit it.

use agent_objects::source_state::SourceState;
use agent_testkit::resources::{Resources, resource};
use agent_translate::failover::{FailoverInput, LastPods};
use serde_json::json;

use crate::support::sidecar::Sidecar;

/// Applies a NetworkPolicy for all pods that admits the pods with this label `app`.
async fn admit(sidecar: &mut Sidecar, app: &str) {
    let peer = json!({"podSelector": {"matchLabels": {"app": app}}});
    let spec = json!({"podSelector": {}, "ingress": [{"from": [peer]}]});
    let documents = [resource("NetworkPolicy", "shop", spec)];

    let Resources { objects, mesh, .. } =
        Resources::decode(sidecar.cluster.iter().chain(&documents));
    let source = SourceState {
        objects,
        ..SourceState::default()
    };
    let input = FailoverInput {
        source: &source,
        mesh: &mesh,
        exports: &Default::default(),
        shared_policies: &Default::default(),
        trust_domain: &"east.lab".parse().unwrap(),
    };

    let translator = &mut sidecar.translator;
    translator.failover_access(input, &mut LastPods::default());
    sidecar.apply(&documents).await;
}

#[tokio::test]
async fn sidecar_fails_over_only_while_the_network_policy_admits_it() {
    let mut sidecar = Sidecar::start().await;
    sidecar.add_service("shop", &[]).await;
    sidecar.add_import("shop", "exported").await;
    let service = sidecar.cluster.last_mut().unwrap();
    service["metadata"]["labels"] = json!({"isthmus.dev/cluster-local": "failover"});
    service["spec"]["selector"] = json!({"app": "server"});

    for (app, fails_over) in [("client", true), ("other", false), ("client", true)] {
        admit(&mut sidecar, app).await;
        let answer = sidecar.get("shop", "/").await;
        assert_eq!(
            answer.body.contains("west"),
            fails_over,
            "{app}: {answer:?}"
        );
    }
}
