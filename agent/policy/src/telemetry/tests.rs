use super::*;

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn resource(app: Option<&str>) -> Telemetry {
    Telemetry {
        selection: Selection::Pods(
            app.map(|app| ("app".to_owned(), app.to_owned()))
                .into_iter()
                .collect(),
        ),
        created: "2".to_owned(),
        metrics: Vec::new(),
        access_logging: Vec::new(),
        tracing: Vec::new(),
    }
}

/// The signals of the workload `shop/web`.
fn signals(resources: Vec<(&str, Telemetry)>, mode: Mode) -> Signals {
    let mut providers = Providers::default();
    providers.by_name.insert(
        "zipkin".to_owned(),
        Provider::Zipkin("root/zipkin:9411".parse().unwrap()),
    );

    let mut all = Telemetries {
        root: "root".parse().unwrap(),
        providers: providers.into(),
        ..Telemetries::default()
    };

    for (index, (namespace, resource)) in resources.into_iter().enumerate() {
        all.resources
            .entry(namespace.into())
            .or_default()
            .insert(index.to_string().into(), resource.into());
    }

    let labels = [("app".to_owned(), "web".to_owned())].into();
    all.signals(
        &"shop".parse().unwrap(),
        PolicyTarget::Pod(Some(&labels)),
        mode,
    )
}

fn sampling(app: Option<&str>, millionths: u32) -> Telemetry {
    let rule = TracingRule {
        sampling: Some(Share { millionths }),
        ..TracingRule::default()
    };
    Telemetry {
        tracing: vec![rule],
        ..resource(app)
    }
}

#[test]
fn only_metrics_are_enabled_by_default() {
    let Signals {
        metrics,
        logs,
        tracing,
    } = signals(Vec::new(), Mode::Client);

    assert_eq!(
        (metrics.len(), logs, tracing),
        (Metric::ALL.len(), Vec::new(), None)
    );
}

#[test]
fn oldest_resource_of_each_level_overrides_the_level_above() {
    let rule = TracingRule {
        provider: Some("zipkin".to_owned()),
        ..TracingRule::default()
    };

    let mesh = (
        "root",
        Telemetry {
            tracing: vec![rule],
            ..resource(None)
        },
    );

    let older = Telemetry {
        created: "1".to_owned(),
        ..sampling(None, 3)
    };

    for (resources, expected) in [
        (vec![], 10_000),
        (
            vec![
                ("other", sampling(None, 1)),
                ("root", sampling(Some("web"), 1)),
            ],
            10_000,
        ),
        (
            vec![
                ("shop", sampling(None, 1)),
                ("shop", sampling(Some("db"), 2)),
            ],
            1,
        ),
        (
            vec![
                ("shop", sampling(Some("web"), 2)),
                ("shop", sampling(None, 1)),
            ],
            2,
        ),
        (vec![("shop", sampling(None, 1)), ("shop", older)], 3),
    ] {
        let signals = signals([vec![mesh.clone()], resources].concat(), Mode::Server);
        assert_eq!(signals.tracing.unwrap().sampling.millionths, expected);
    }
}

#[test]
fn each_mode_has_its_own_log_filter() {
    let rule = |mode, filter: &str| AccessLogRule {
        mode: Some(mode),
        providers: names(&["envoy"]),
        disabled: false,
        filter: Some(filter.to_owned()),
    };

    let mesh = Telemetry {
        access_logging: vec![rule(Mode::Client, "a"), rule(Mode::Server, "b")],
        ..resource(None)
    };

    for (mode, filter) in [(Mode::Client, "a"), (Mode::Server, "b")] {
        assert_eq!(
            signals(vec![("root", mesh.clone())], mode).logs[0]
                .filter
                .as_deref(),
            Some(filter)
        );
    }
}

#[test]
fn log_rules_replace_or_change_the_inherited_providers() {
    let logs = |app, providers: &[&str], disabled| Telemetry {
        access_logging: vec![AccessLogRule {
            providers: names(providers),
            disabled,
            ..AccessLogRule::default()
        }],
        ..resource(app)
    };

    let text = LogFormat::Text(None);
    let json = LogFormat::Fields(BTreeMap::new());

    for (resources, expected) in [
        (
            vec![("shop", logs(None, &["envoy-json"], false))],
            vec![json],
        ),
        (
            vec![("shop", logs(None, &["zipkin", "unknown"], false))],
            vec![],
        ),
        (vec![("shop", logs(None, &[], true))], vec![]),
        (
            vec![
                ("shop", logs(None, &[], true)),
                ("shop", logs(Some("web"), &[], false)),
            ],
            vec![text],
        ),
    ] {
        let signals = signals(
            [vec![("root", logs(None, &["envoy"], false))], resources].concat(),
            Mode::Client,
        );

        assert_eq!(
            signals
                .logs
                .into_iter()
                .map(|log| log.format)
                .collect::<Vec<_>>(),
            expected
        );
    }
}

#[test]
fn overrides_of_metrics_apply_in_order() {
    let with = |change| Telemetry {
        metrics: vec![MetricsRule {
            providers: Vec::new(),
            overrides: vec![change],
        }],
        ..resource(None)
    };

    let tags = TagOverrides::from([("host".to_owned(), Some("request.host".to_owned()))]);
    let resources = vec![
        (
            "root",
            with(MetricsOverride {
                disabled: Some(true),
                tags: tags.clone(),
                ..MetricsOverride::default()
            }),
        ),
        (
            "shop",
            with(MetricsOverride {
                mode: Some(Mode::Server),
                metric: Some(Metric::RequestCount),
                disabled: Some(false),
                tags: TagOverrides::new(),
            }),
        ),
    ];

    assert_eq!(
        signals(resources.clone(), Mode::Server).metrics,
        [(Metric::RequestCount, tags)].into()
    );
    assert_eq!(signals(resources, Mode::Client).metrics, [].into());
}
