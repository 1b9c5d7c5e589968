#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::*;

fn exact(text: &str) -> Text {
    Text::Exact(text.to_owned())
}

fn pattern(text: &str) -> Pattern {
    text.to_owned().try_into().unwrap()
}

fn to(subset: Option<&str>, weight: u32) -> WeightedDestination {
    let service = ServiceRef {
        id: "shop/reviews".parse().unwrap(),
        domain: None,
    };

    let to = Some(Destination {
        service,
        port: None,
        subset: subset.map(str::to_owned),
        route_namespace: None,
    });

    WeightedDestination {
        to,
        weight,
        ..WeightedDestination::default()
    }
}

#[test]
fn conditions_are_described_in_one_line() {
    let any = HttpMatch::default;
    let path = |path| HttpMatch {
        path: Some(path),
        ..any()
    };

    let header = |value| HttpMatch {
        headers: vec![("user".to_owned(), value)],
        ..any()
    };
    let query = |text| HttpMatch {
        query: vec![("id".to_owned(), text)],
        ..any()
    };
    let text = |text: &str| text.to_owned();

    for (matching, expected) in [
        (any(), "all requests"),
        (path(Path::Segments(text(""))), "all requests"),
        (
            path(Path::Segments(text("/a"))),
            "path is /a or starts with /a/",
        ),
        (
            path(Path::Text(Text::Prefix(text("/a")))),
            "path starts with /a",
        ),
        (
            path(Path::Text(Text::Regex(pattern("/[ab]")))),
            "path matches /[ab]",
        ),
        (
            HttpMatch {
                ignore_path_case: true,
                ..path(Path::Text(exact("/a")))
            },
            "path is /a in upper or lower case",
        ),
        (header(ValueMatch::Present), "header user exists"),
        (header(ValueMatch::Absent), "no header user"),
        (
            header(ValueMatch::Is(exact("a\nb"))),
            r#"header user is "a\nb""#,
        ),
        (
            header(ValueMatch::IsNot(exact("jason"))),
            "no header user that is jason",
        ),
        (query(None), "query parameter id exists"),
        (query(Some(exact(""))), r#"query parameter id is """#),
        (
            HttpMatch {
                scheme: Some(exact("http")),
                method: Some(exact("GET")),
                authority: Some(Text::Prefix(text("web"))),
                port: Some(80),
                client_namespace: Some("shop".parse().unwrap()),
                client_labels: [(text("app"), text("client"))].into(),
                ..any()
            },
            "client in shop, client with label app=client, port is 80, method is GET, scheme is http, host starts with web",
        ),
    ] {
        assert_eq!(matching.to_string(), expected);
    }

    assert_eq!(
        Clients::In(["a".parse().unwrap(), "b".parse().unwrap()].into()).to_string(),
        "clients in a, b"
    );
}

#[test]
fn actions_are_described_in_one_line() {
    let forward = |to: Vec<WeightedDestination>| Forward {
        to,
        ..Forward::default()
    };
    let half = Share {
        millionths: 500_000,
    };

    let everything = Forward {
        path: Some(PathRewrite::Prefix("/".to_owned())),
        host: Some("web.example".to_owned()),
        request: HeaderChanges {
            remove: vec!["x-b".to_owned()],
            ..HeaderChanges::default()
        },
        timeout: Some(Duration::from_millis(1_500)),
        retries: Some(Retries {
            attempts: 3,
            per_try_timeout: None,
            on: Vec::new(),
            on_status: Vec::new(),
            backoff: None,
        }),
        fault: Fault {
            delay: Some(Delay {
                share: half,
                time: Duration::from_secs(2),
            }),
            abort: Some(Abort {
                share: Share { millionths: 1_000 },
                status: 14,
                is_grpc: true,
            }),
        },
        mirrors: vec![Mirror {
            to: to(None, 1).to.unwrap(),
            share: Share::ALL,
        }],
        cors: Some(Cors::default()),
        ..forward(vec![to(Some("v1"), 1)])
    };

    let redirect = Redirect {
        scheme: Some("https".to_owned()),
        host: None,
        port: RedirectPort::Number(8443),
        path: Some(PathRewrite::Full("/new".to_owned())),
        status: 301,
        headers: Default::default(),
    };

    for (action, expected) in [
        (Action::Forward(Box::default()), "the requested service"),
        (
            Action::Forward(forward(vec![to(None, 0)]).into()),
            "respond with status 503, because no destination has a weight",
        ),
        (
            Action::Forward(forward(vec![to(Some("v1"), 75), to(Some("v2"), 25)]).into()),
            "75 % reviews.shop subset v1, 25 % subset v2",
        ),
        (
            Action::Forward(
                forward(vec![to(Some("v1"), 1), to(Some("v2"), 0), to(None, 2)]).into(),
            ),
            "33.3 % reviews.shop subset v1, 66.7 % reviews.shop",
        ),
        (
            Action::Forward(everything.into()),
            "reviews.shop subset v1; matched path prefix becomes /; host becomes web.example; changed request \
             headers: x-b; timeout 1.5s; up to 3 retries; delay 50 % by 2s; abort 0.1 % with gRPC status 14; mirror 100 % \
             to reviews.shop; CORS",
        ),
        (
            Action::Redirect(redirect),
            "redirect with status 301; scheme becomes https; port becomes 8443; path becomes /new",
        ),
        (
            Action::Respond {
                status: 418,
                body: "tea".to_owned(),
                headers: Default::default(),
            },
            "respond with status 418",
        ),
    ] {
        assert_eq!(action.describe(&ClusterDomain::default()), expected);
    }
}

#[test]
fn evaluation_gives_a_reason_for_each_rule_that_does_not_match() {
    let route = |clients: Clients, replaces_others, matching| PortRoute {
        resource: Source::new("HTTPRoute", "shop/web"),
        source: "rule".into(),
        kind: RouteKind::Http,
        clients,
        replaces_others,
        matching,
        action: Action::Forward(Box::default()).into(),
    };

    let shop: Clients = Clients::In(["shop".parse().unwrap()].into());
    let label = HttpMatch {
        client_labels: [("app".to_owned(), "x".to_owned())].into(),
        ..HttpMatch::default()
    };
    let get = HttpMatch {
        method: Some(exact("GET")),
        ..HttpMatch::default()
    };

    let routes = PortRoutes(vec![
        route(Clients::All, false, label),
        route(Clients::All, false, get.clone()),
        route(
            shop.clone(),
            true,
            HttpMatch {
                scheme: Some(exact("https")),
                ..get.clone()
            },
        ),
        route(shop, true, get),
    ]);

    let request = Request {
        method: "GET".to_owned(),
        ..Request::default()
    };

    let reasons = |namespace: &str| {
        let namespace = namespace.parse().unwrap();
        let client = Client {
            namespace: Some(&namespace),
            labels: &BTreeMap::new(),
        };

        let reasons: Vec<_> = routes
            .evaluate(client, &request)
            .map(|(_, reason)| reason)
            .collect();
        let selected = routes
            .0
            .iter()
            .position(|route| Some(route) == routes.select(client, &request));
        assert_eq!(reasons.iter().position(Option::is_none), selected);

        reasons
            .into_iter()
            .map(Option::unwrap_or_default)
            .collect::<Vec<_>>()
    };

    let label = "requires: client with label app=x";
    let own = "is replaced by the rules of the client's namespace";
    assert_eq!(
        reasons("shop"),
        [label, own, "requires: scheme is https", ""]
    );

    assert_eq!(
        reasons("other"),
        [
            label,
            "",
            "is only for clients in shop",
            "is only for clients in shop"
        ]
    );
}
