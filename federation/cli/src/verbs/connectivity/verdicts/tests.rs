use federation_model::Path;
use serde_json::{Value, json};

use super::Outcome::{Failed, Inconclusive, Passed, Skipped};
use super::*;
use crate::json::typed;
use crate::setup::checks::Check;
use crate::verbs::probe::{Attempt, Calls, Connection};

/// Each row has a verdict, its outcome, its patience in seconds, and parts of its text in their
/// order.
#[track_caller]
fn expect(rows: &[(Verdict, Outcome, u64, &[&str])]) {
    for (verdict, outcome, patience, parts) in rows {
        assert_eq!(
            (verdict.outcome, verdict.patience_seconds),
            (*outcome, *patience),
            "{verdict:?}"
        );

        let text = verdict
            .problem
            .iter()
            .chain(&verdict.next)
            .cloned()
            .collect::<String>();

        let rest = parts
            .iter()
            .try_fold(text.as_str(), |rest, part| Some(rest.split_once(part)?.1));
        assert!(rest.is_some(), "{parts:?} in {text}");
    }
}

fn error(text: &str) -> Attempt {
    Attempt {
        micros: None,
        error: Some(text.to_owned()),
    }
}

fn request(change: impl FnOnce(&mut Request)) -> Request {
    let fast = Attempt {
        micros: Some(900),
        error: None,
    };

    let identity = "spiffe://east.lab/isthmus/gateway";
    let mut request = Request {
        from: "east".to_owned(),
        to: "west".to_owned(),
        route: Route::Expected {
            path: Path::Direct,
            next: "open 192.0.2.1:15443".to_owned(),
        },
        identity: Some(identity.to_owned()),
        import: typed(&json!({"spec": {"ips": ["10.96.0.9"]}})),
        calls: Calls {
            dns: fast.clone(),
            tcp: fast.clone(),
            udp: fast,
            identity: identity.to_owned(),
        },
        denial: None,
    };

    change(&mut request);
    request
}

#[test]
fn missing_dns_step_is_named_and_only_a_managed_zone_is_awaited() {
    let unresolved = request(|it| it.calls.dns = error("Name or service not known"));
    let manual = ForwardedZone {
        namespace: "mesh".to_owned(),
        ..ForwardedZone::default()
    };

    let managed = ForwardedZone {
        is_managed: true,
        ..manual.clone()
    };
    let reported = ForwardedZone {
        reported: Some("no CoreDNS".to_owned()),
        ..managed.clone()
    };

    expect(&[
        (dns(&request(|_| ()), &manual), Passed, 0, &[]),
        (
            dns(&request(|it| it.calls.dns = Attempt::default()), &manual),
            Skipped,
            0,
            &[],
        ),
        (
            dns(&unresolved, &manual),
            Failed,
            10,
            &[
                "cannot resolve",
                "print --dns-service mesh/",
                "-clusterset.",
            ],
        ),
        (dns(&unresolved, &managed), Failed, 180, &["isthmus-dns"]),
        (dns(&unresolved, &reported), Failed, 0, &["no CoreDNS"]),
        (import(&unresolved), Passed, 0, &[]),
    ]);
}

#[test]
fn import_failure_names_the_network_or_the_policy() {
    let closed = |it: &mut Request| it.calls.tcp = error("closed");
    let denied = |reason: &str| {
        let page = json!({"ports": [{"decisions": [{"verdict": "refused", "reason": reason}]}]});
        import(&Request {
            denial: denial(&page),
            ..request(closed)
        })
    };

    let rejected = json!({"status": {"conditions": [{"reason": "WriteRefused", "message": "exceeded quota"}]}});
    let missing = Route::Missing(Verdict::inconclusive("no path".to_owned(), "--relays", 0));

    expect(&[
        (
            import(&Request {
                route: missing,
                ..request(closed)
            }),
            Inconclusive,
            0,
            &["no path", "--relays"],
        ),
        (
            import(&request(closed)),
            Failed,
            UNTIL_TIMEOUT,
            &["cannot connect", "192.0.2.1:15443"],
        ),
        (
            import(&Request {
                to: "east".to_owned(),
                ..request(closed)
            }),
            Failed,
            60,
            &["agent.egressPorts"],
        ),
        (
            import(&request(|it| it.calls.udp = error("lost"))),
            Failed,
            UNTIL_TIMEOUT,
            &["datagrams", "allow UDP"],
        ),
        (
            import(&request(|it| it.import = Default::default())),
            Failed,
            60,
            &["has not imported"],
        ),
        (
            import(&Request {
                import: typed(&rejected),
                ..request(closed)
            }),
            Failed,
            5,
            &["exceeded quota", "allow the Services"],
        ),
        (
            denied("AuthorizationPolicies do not allow it at the gateway"),
            Inconclusive,
            0,
            &["policies of west"],
        ),
        (
            denied("a PeerAuthentication requires mTLS"),
            Inconclusive,
            0,
            &["requires mTLS", "east.lab"],
        ),
        (
            denied("the identity of the client is revoked"),
            Failed,
            UNTIL_TIMEOUT,
            &["cannot connect"],
        ),
    ]);
}

#[test]
fn answer_without_the_identity_of_the_gateway_is_a_problem() {
    let with = |to: &str, identity: &str| {
        import(&Request {
            to: to.to_owned(),
            ..request(|it| it.calls.identity = identity.to_owned())
        })
    };

    expect(&[
        (with("west", ""), Failed, 0, &["trust status"]),
        (
            with("west", "spiffe://south.lab/isthmus/gateway"),
            Failed,
            0,
            &["south.lab"],
        ),
        (with("east", ""), Passed, 0, &[]),
    ]);
}

#[test]
fn webhook_passes_only_with_the_response_of_the_agent() {
    let failed = |name: &str, cause: &str| {
        let error = format!(
            "Internal error occurred: failed calling webhook \"{name}\": failed to call webhook: {cause}"
        );
        webhook("east", "15017", Some(&error))
    };

    let denied = |name: &str| {
        webhook(
            "east",
            "15017",
            Some(&format!("admission webhook \"{name}\" denied the request")),
        )
    };

    expect(&[
        (denied("pods.isthmus.dev"), Passed, 0, &[]),
        (
            denied("policy.example"),
            Inconclusive,
            20,
            &["policy.example"],
        ),
        (
            webhook("east", "15017", None),
            Failed,
            20,
            &["does not call"],
        ),
        (
            failed("pods.isthmus.dev", "context deadline exceeded"),
            Failed,
            20,
            &["port 15017", "webhookPort", "10250"],
        ),
        (
            failed("pods.isthmus.dev", "no endpoints available for service"),
            Failed,
            20,
            &["log of the agent"],
        ),
        (
            failed("pods.isthmus.dev", "Address is not allowed"),
            Failed,
            20,
            &["no route to pods"],
        ),
        (
            failed("other.example", "context deadline exceeded"),
            Inconclusive,
            20,
            &["other.example"],
        ),
    ]);
}

#[test]
fn pod_that_does_not_start_names_the_setting() {
    let verdict = |pod: Option<Value>, warning, log| {
        start(&Start {
            cluster: "east",
            check: Check::Sidecar,
            webhook_port: "1",
            pod: pod.as_ref().map(typed).as_ref(),
            warning,
            log,
        })
    };

    let pod = |status: Value| {
        Some(
            json!({"spec": {"nodeName": "n1", "initContainers": [{"name": "isthmus-proxy"}]}, "status": status}),
        )
    };

    let blocked = |state: Value| {
        pod(
            json!({"initContainerStatuses": [{"ready": true}, {"name": "isthmus-proxy", "image": "envoy:1", "state": state}]}),
        )
    };

    let waiting = |reason: &str| blocked(json!({"waiting": {"reason": reason}}));
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let running = json!({"running": {}});
    let baseline = r#"violates PodSecurity "baseline:latest": non-default capabilities (container "isthmus-capture" must not include "NET_ADMIN" in securityContext.capabilities.add)"#;
    let no_nftables =
        "Error: Could not process rule: Operation not supported\nadd table inet isthmus";

    expect(&[
        (verdict(pod(ready.clone()), "", ""), Passed, 0, &[]),
        (
            verdict(Some(json!({"status": ready})), "", ""),
            Failed,
            0,
            &["get no proxy"],
        ),
        (
            verdict(None, "", ""),
            Failed,
            UNTIL_TIMEOUT,
            &["has not created"],
        ),
        (
            verdict(None, baseline, ""),
            Failed,
            0,
            &["baseline", "sidecars.capture=node"],
        ),
        (
            verdict(
                None,
                "maximum cpu usage per Container is 1, but limit is 2",
                "",
            ),
            Failed,
            0,
            &["sidecars.resources"],
        ),
        (
            verdict(None, "serviceaccount \"default\" not found", ""),
            Failed,
            20,
            &["serviceaccount"],
        ),
        (
            verdict(waiting("CrashLoopBackOff"), "", no_nftables),
            Failed,
            0,
            &["kernel of n1", "not supported", "nftables"],
        ),
        (
            verdict(waiting("ErrImageNeverPull"), "", ""),
            Failed,
            0,
            &["envoy:1", "sidecars.image"],
        ),
        (
            verdict(waiting("ImagePullBackOff"), "", ""),
            Failed,
            45,
            &["envoy:1"],
        ),
        (
            verdict(waiting("PodInitializing"), "", ""),
            Failed,
            UNTIL_TIMEOUT,
            &["have not started"],
        ),
        (
            verdict(blocked(running), "", "[warning] no agent\n[info] a"),
            Failed,
            45,
            &["isthmus-proxy", "no agent", "15012"],
        ),
        (
            failed_call("east", Check::Ambient, "closed", &[]),
            Failed,
            20,
            &["an ambient pod", "closed"],
        ),
        (
            failed_call(
                "east",
                Check::Sidecar,
                "closed",
                &["Sidecar a/b".to_owned()],
            ),
            Inconclusive,
            20,
            &["Sidecar a/b"],
        ),
    ]);
}

#[test]
fn changed_destination_of_a_socket_is_a_socket_load_balancer() {
    let verdict = |output: Value| {
        let connection: Connection = serde_json::from_value(output).unwrap();
        socket_lb("east", "10.96.0.7:15012".parse().unwrap(), &connection)
    };

    expect(&[
        (
            verdict(json!({"micros": 1, "destination": "10.96.0.7:15012"})),
            Passed,
            0,
            &[],
        ),
        (
            verdict(json!({"destination": "10.244.0.5:15012"})),
            Failed,
            0,
            &["10.244.0.5", "hostNamespaceOnly", "Calico"],
        ),
        (
            verdict(json!({"error": "refused"})),
            Inconclusive,
            0,
            &["refused"],
        ),
        (
            verdict(json!({"micros": 1, "error": null})),
            Inconclusive,
            0,
            &["/proc/net/tcp"],
        ),
    ]);
}
