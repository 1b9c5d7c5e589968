//! Each kind of rule at a sidecar, with each kind of client.
//! `east-west-gateway/gateway/tests/it/policies.rs` has the same cases for a gateway.

use agent_testkit::resources::resource;
use federation_testkit::namespace::with_connection_tracking;
use std::sync::Arc;

use federation_model::Revoked;
use federation_testkit::ca::Ca;
use federation_testkit::{DEADLINE, eventually};
use serde_json::{Value, json};

use super::{Caller, Target};

/// The statistics that count refusals, by their reason.
const POLICY: &str = "http.*rbac.denied$";
const PLAIN_TEXT: &str = "^tcp.refused.downstream_cx_no_route$";
const UNKNOWN_CA: &str = "ssl.fail_verify_error$";
const NO_CERTIFICATE: &str = "ssl.fail_verify_no_cert$";
const REVOKED: &str = "^inbound.rbac.denied$";

/// By which statistic each client is refused, if it is.
type Refusals = [Option<&'static str>; 3];

#[test]
fn each_kind_of_rule_decides_about_each_kind_of_client() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let west = Ca(Arc::clone(&target.sidecar.west.0));
        let partner = Ca::new("partner");
        let revoked = "spiffe://west.lab/ns/shop/sa/revoked";
        let bundle = Arc::make_mut(&mut target.sidecar.gateways.trust)
            .bundles
            .get_mut(&"west.lab".parse().unwrap())
            .unwrap();
        bundle.revoked = [Revoked::Identity(revoked.parse().unwrap())].into();

        let from =
            |principal: &str| json!([{ "from": [{ "source": { "principals": [principal] } }] }]);
        let [own, other] = ["cluster.local/ns/shop/sa/web", "west.lab/ns/shop/sa/web"].map(from);
        // For the local cluster, the other one, and a client without a sidecar. Clients without a
        // valid certificate are always refused.
        let cases: [(&str, Option<Value>, Refusals); 9] = [
            ("no rule", None, [None; 3]),
            (
                "ALLOW own",
                Some(json!({ "rules": own })),
                [None, Some(POLICY), Some(POLICY)],
            ),
            (
                "ALLOW other",
                Some(json!({ "rules": other })),
                [Some(POLICY), None, Some(POLICY)],
            ),
            (
                "ALLOW *",
                Some(json!({ "rules": from("*") })),
                [None, Some(POLICY), Some(POLICY)],
            ),
            (
                "DENY other",
                Some(json!({ "action": "DENY", "rules": other })),
                [None, Some(POLICY), None],
            ),
            (
                "AUDIT",
                Some(json!({ "action": "AUDIT", "rules": [{}] })),
                [None; 3],
            ),
            (
                "CUSTOM",
                Some(
                    json!({ "action": "CUSTOM", "provider": { "name": "unknown" }, "rules": other }),
                ),
                [None, Some(POLICY), None],
            ),
            ("nothing allowed", Some(json!({})), [Some(POLICY); 3]),
            ("STRICT", None, [None, None, Some(PLAIN_TEXT)]),
        ];
        for (name, policy, expected) in cases {
            let mtls =
                json!({"mtls": {"mode": if name == "STRICT" { name } else { "PERMISSIVE" }}});
            target
                .apply_with(
                    policy.as_slice(),
                    &[resource("PeerAuthentication", "default", mtls)],
                )
                .await;

            let [for_own, for_other, for_plain] = expected;
            for (caller, client, refusal) in [
                (
                    "own cluster",
                    Caller::Workload(&east, "spiffe://east.lab/ns/shop/sa/web"),
                    for_own,
                ),
                (
                    "other cluster",
                    Caller::Workload(&west, "spiffe://west.lab/ns/shop/sa/web"),
                    for_other,
                ),
                ("no sidecar", Caller::Plain, for_plain),
                (
                    "other trust domain",
                    Caller::Workload(&partner, "spiffe://partner.lab/ns/shop/sa/web"),
                    Some(UNKNOWN_CA),
                ),
                ("no certificate", Caller::Anonymous, Some(NO_CERTIFICATE)),
                ("revoked", Caller::Workload(&west, revoked), Some(REVOKED)),
            ] {
                let count = async || {
                    target
                        .sidecar
                        .envoy
                        .stats(refusal.unwrap_or("none"))
                        .await
                        .values()
                        .sum::<u64>()
                };

                let before = count().await;
                let response = target.try_send(client, "GET /").await;

                // The second pass of an allowed request is plaintext, which STRICT resets once the
                // old chain has drained.
                let is_allowed = response.as_ref().is_ok_and(|response| {
                    response.contains("x-envoy-upstream-service-time")
                        || response.contains("isthmus-reset")
                });

                assert_eq!(
                    is_allowed,
                    refusal.is_none(),
                    "{name}, {caller}: {response:?}"
                );

                // Envoy sends a TLS alert before it counts the failure.
                let counted = eventually(DEADLINE, async || {
                    count().await - before == u64::from(!is_allowed)
                })
                .await;
                assert!(counted.is_ok(), "{name}, {caller}: {refusal:?}");
            }
        }
    });
}
