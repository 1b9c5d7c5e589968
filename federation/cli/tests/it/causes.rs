//! What `explain` makes of the reports of the agents.

use std::sync::Arc;

use federation_cli::arguments::TargetArgs;
use federation_cli::catalog::CatalogView;
use federation_cli::output::Report;
use federation_cli::verbs::{dns, explain};
use federation_health::diagnostics::LocalName;
use federation_health::diagnostics::{ExportNote, PortMapping};
use federation_health::{CallHealth, Cause, Diagnostics, HealthState, IgnoredResource};
use federation_model::policy::Scope;
use federation_model::testing::parse;
use federation_model::{ClusterId, ServiceId};

use crate::sample::{catalog, visible_to};

/// The output and the error of `explain SERVICE --from east`.
fn output(all: &CatalogView, visible: &CatalogView, service: &str) -> String {
    let arguments = TargetArgs {
        service: service.to_owned(),
        namespace: None,
        port: None,
    };
    let target = arguments.parse().unwrap();
    let report = explain::report(all, visible, &target.service, &parse("east")).for_target(&target);
    let failure = report.to_result().err().map(|failure| failure.to_string());
    report.to_text() + &failure.unwrap_or_default()
}

fn reporting(cluster: &str, diagnostics: Diagnostics) -> CatalogView {
    CatalogView {
        diagnostics: [(parse(cluster), diagnostics)].into(),
        ..catalog()
    }
}

#[test]
fn explain_corrects_the_name_the_domain_and_the_port() {
    for (service, expected) in [
        ("demo/whoaim", "hint: did you mean demo/whoami?"),
        (
            "whoami-clusterset.demo.svc.cluster.local",
            "whoami.demo.svc.clusterset.local is reachable",
        ),
        ("whoami/demo", "hint: did you mean demo/whoami?"),
        (
            "whoami.demo.svc.cluster.local",
            "use whoami.demo.svc.clusterset.local",
        ),
        (
            "https://whoami.demo.svc.clusterset.local/",
            "has no port 443\nhint: use one of its ports: ",
        ),
    ] {
        let output = output(&catalog(), &visible_to("east"), service);
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn explain_names_the_invalid_export_and_the_missing_namespace() {
    let export = IgnoredResource {
        kind: "ServiceExport".to_owned(),
        name: "default/new".to_owned(),
        cause: "there is no Service".to_owned(),
        services: vec![Scope::Service(parse("default/new"))],
        is_unresolved: true,
        ..IgnoredResource::default()
    };
    let all = reporting(
        "west",
        Diagnostics {
            ignored: vec![export],
            ..Diagnostics::default()
        },
    );
    let text = output(&all, &visible_to("east"), "demo/new");
    assert!(
        text.contains("hint: correct ServiceExport default/new in west"),
        "{text}"
    );

    let missing_namespaces = [parse("demo")].into();
    let all = reporting(
        "east",
        Diagnostics {
            missing_namespaces,
            ..Diagnostics::default()
        },
    );
    let text = output(&all, &visible_to("east"), "demo/whoami");
    assert!(
        text.contains("hint: in east, run: kubectl create namespace demo"),
        "{text}"
    );

    let answer = dns::report(
        &all,
        &visible_to("east"),
        "whoami.demo",
        "A",
        &parse("east"),
    );
    let answer = answer.unwrap();
    assert_eq!(answer.code, Some("NXDOMAIN"));
    assert!(answer.reason.contains("kubectl create namespace demo"));
}

#[test]
fn explain_names_the_target_port_and_never_refers_to_check() {
    let mapping = PortMapping {
        port: 80.try_into().unwrap(),
        target: 9999.try_into().unwrap(),
    };
    let target_ports = [(parse("demo/whoami"), [mapping].into())].into();
    let all = reporting(
        "west",
        Diagnostics {
            target_ports,
            ..Diagnostics::default()
        },
    );

    for cause in Cause::ALL {
        let health = CallHealth {
            state: HealthState::Down,
            cause: Some(cause),
            clusters: vec![parse("west")],
            since: None,
        };
        let mut visible = visible_to("east");
        visible.unhealthy_calls.insert(parse("demo/whoami"), health);

        let text = output(&all, &visible, "demo/whoami");
        assert!(
            text.contains("hint: ") && !text.contains("isthmus check"),
            "{text}"
        );
        if cause == Cause::ConnectionsFail {
            assert!(
                text.contains("port 9999 (the targetPort of port 80)"),
                "{text}"
            );
        }
    }
}

#[test]
fn explain_prefers_a_known_cause_to_the_target_port() {
    let service = parse("demo/whoami");
    let mapping = PortMapping {
        port: 80.try_into().unwrap(),
        target: 9999.try_into().unwrap(),
    };
    let with_port = Diagnostics {
        target_ports: [(parse("demo/whoami"), [mapping].into())].into(),
        ..Diagnostics::default()
    };

    let denying = Diagnostics {
        denials: [(
            (parse("demo/whoami"), parse("east")),
            "demo/strict".to_owned(),
        )]
        .into(),
        ..with_port.clone()
    };
    let misconfigured = Diagnostics {
        export_notes: vec![ExportNote {
            service: parse("demo/whoami"),
            text: "no pod has a proxy".to_owned(),
            next_step: Some("remove the annotation".to_owned()),
        }],
        ..with_port
    };

    let mut visible = visible_to("east");
    let mut health = CallHealth {
        state: HealthState::Down,
        cause: None,
        clusters: vec![parse("west")],
        since: None,
    };
    for (reported, cause, expected) in [
        (
            denying,
            Cause::PolicyDenied,
            "the AuthorizationPolicy demo/strict",
        ),
        (
            misconfigured,
            Cause::ConnectionsFail,
            "hint: remove the annotation",
        ),
    ] {
        health.cause = Some(cause);
        visible
            .unhealthy_calls
            .insert(ServiceId::clone(&service), health.clone());

        let text = output(&reporting("west", reported), &visible, "demo/whoami");
        assert!(
            text.contains(expected) && !text.contains("targetPort"),
            "{text}"
        );
    }
}

#[test]
fn local_name_without_local_endpoints_is_not_reachable() {
    let mut all = catalog();
    let service: ServiceId = parse("demo/whoami");
    let exports = all.view.exports.get_mut(&service).unwrap();
    let exports = Arc::make_mut(exports);
    let own = exports.get_mut(&parse::<ClusterId>("east")).unwrap();
    Arc::make_mut(own).localities.clear();

    let text = output(&all, &visible_to("east"), "whoami.demo.svc.cluster.local");
    let summary = "whoami.demo.svc.cluster.local has no ready endpoints in cluster east";
    assert!(text.starts_with(summary), "{text}");
    assert!(output(&all, &visible_to("east"), "whoami.demo").contains("is reachable"));
}

#[test]
fn explain_says_where_a_name_with_the_failover_label_leads() {
    let headless = LocalName::Unsupported("the Service is headless".to_owned());
    for (name, expected) in [
        (
            LocalName::LocalPods,
            "drains, fences and weights do not move",
        ),
        (
            LocalName::OtherClusters,
            "has failed over to the other clusters",
        ),
        (
            LocalName::Unavailable,
            "has no ready endpoints in cluster east",
        ),
        (
            headless,
            "does not fail over, because the Service is headless",
        ),
    ] {
        let reported = Diagnostics {
            local_names: [(parse("demo/whoami"), name)].into(),
            ..Diagnostics::default()
        };
        let all = reporting("east", reported);
        let text = output(&all, &visible_to("east"), "whoami.demo.svc.cluster.local");
        assert!(text.contains(expected), "{text}");
    }
}
