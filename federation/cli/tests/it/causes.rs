//! What `explain` makes of the reports of the agents.

use federation_cli::arguments::TargetArgs;
use federation_cli::catalog::CatalogView;
use federation_cli::output::Report;
use federation_cli::verbs::explain;
use federation_health::diagnostics::PortMapping;
use federation_health::{CallHealth, Cause, Diagnostics, HealthState, IgnoredResource};
use federation_model::policy::Scope;
use federation_model::testing::parse;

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
