//! Access control and security headers of the dashboard.

use federation_api::federation::OpenDashboardRequest;
use federation_testkit::eventually;
use reqwest::header::{HOST, HeaderMap};
use reqwest::{Client, ClientBuilder, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};

use crate::harness::{Federation, LONG};
use crate::sample::SampleClusterset;

const VIEWS: [&str; 12] = [
    "summary",
    "overview",
    "map",
    "latency",
    "services",
    "search?q=demo",
    "timeline",
    "trust",
    "servers",
    "audit",
    "runbooks/problems",
    "live",
];

async fn status(request: RequestBuilder) -> StatusCode {
    request.send().await.unwrap().status()
}

/// The data of the first event of a stream.
async fn first_event(mut response: Response) -> Value {
    let mut text = String::new();
    while !text.contains("\n\n") {
        text.push_str(std::str::from_utf8(&response.chunk().await.unwrap().unwrap()).unwrap());
    }

    let data = text
        .lines()
        .find_map(|line| line.strip_prefix("data: "))
        .unwrap();
    serde_json::from_str(data).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn loopback_address_is_open_and_read_only() {
    let federation = Federation::start().await;
    let loopback = format!("http://{}/dashboard", federation.servers[0].http);
    let client = Client::new();

    for path in VIEWS {
        let at = format!("{loopback}/api/v1/{path}");
        assert_eq!(status(client.get(&at)).await, StatusCode::OK, "{path}");

        // A DNS name that resolves to this address, and a request from another website.
        let rebound = client.get(&at).header(HOST, "rebound.example");
        assert_eq!(
            status(rebound).await,
            StatusCode::MISDIRECTED_REQUEST,
            "{path}"
        );

        let foreign = client.get(&at).header("sec-fetch-site", "cross-site");
        assert_eq!(status(foreign).await, StatusCode::FORBIDDEN, "{path}");
        assert_eq!(
            status(client.post(&at)).await,
            StatusCode::METHOD_NOT_ALLOWED,
            "{path}"
        );
    }

    for (path, expected) in [
        ("services?show=odd", StatusCode::BAD_REQUEST),
        ("services?color=red", StatusCode::BAD_REQUEST),
        ("map?cluster=No", StatusCode::BAD_REQUEST),
        ("map?cluster=absent", StatusCode::NOT_FOUND),
        ("services/demo/nothing", StatusCode::NOT_FOUND),
        ("session", StatusCode::NOT_FOUND),
    ] {
        assert_eq!(
            status(client.get(format!("{loopback}/api/v1/{path}"))).await,
            expected,
            "{path}"
        );
    }

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_dashboard_response_has_security_headers() {
    let federation = Federation::start().await;
    let http = &federation.servers[0].http;

    for path in [
        "",
        "dashboard/",
        "dashboard/services/a/b",
        "dashboard/static/x/app.js",
        "dashboard/api/v1/summary",
    ] {
        let answer = reqwest::get(format!("http://{http}/{path}")).await.unwrap();
        let policy = answer.headers()["content-security-policy"]
            .to_str()
            .unwrap();
        assert!(
            policy.starts_with("default-src 'none'; script-src 'self'; style-src 'self';"),
            "{path}: {policy}"
        );

        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(
            answer.headers()["x-content-type-options"],
            "nosniff",
            "{path}"
        );
    }

    // Other paths of this port are unaffected.
    let metrics = reqwest::get(format!("http://{http}/metrics"))
        .await
        .unwrap();
    assert!(!metrics.headers().contains_key("content-security-policy"));

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn viewers_receive_events_up_to_a_limit() {
    let federation = Federation::start().await;
    let live = format!(
        "http://{}/dashboard/api/v1/live",
        federation.servers[0].http
    );

    let sample = SampleClusterset {
        clusters: 1,
        services: 3,
    };
    let mut viewers = Vec::new();

    while viewers.len() < 64 {
        let viewer = reqwest::get(&live).await.unwrap();
        assert_eq!(viewer.status(), StatusCode::OK, "viewer {}", viewers.len());
        viewers.push(viewer);
    }

    assert_eq!(
        reqwest::get(&live).await.unwrap().status(),
        StatusCode::SERVICE_UNAVAILABLE
    );

    let before = first_event(viewers.pop().unwrap()).await;

    // A viewer that disconnects frees its place.
    let reconnected = async || {
        Some(reqwest::get(&live).await.unwrap()).filter(|answer| answer.status() == StatusCode::OK)
    };
    let mut viewer = eventually(LONG, reconnected).await.unwrap();
    sample.create(&federation.servers[0].node).await;

    let mut received = String::new();
    let changed = async || {
        received.push_str(std::str::from_utf8(&viewer.chunk().await.unwrap().unwrap()).unwrap());
        let last = received
            .lines()
            .rev()
            .find_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
        last.is_some_and(|last| last["news"].as_u64() > before["news"].as_u64())
    };

    eventually(LONG, changed).await.unwrap();
    drop(viewers);
    federation.stop().await;
}

fn browser() -> ClientBuilder {
    // The test server uses its SPIFFE certificate, which browsers do not trust by default.
    Client::builder().danger_accept_invalid_certs(true)
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_link_opens_one_session() {
    let federation = Federation::start().await;
    let https = format!("https://{}/dashboard", federation.servers[0].dashboard);
    let client = browser().build().unwrap();
    // The static files are public; the data is not.
    assert_eq!(
        status(client.get(format!("{https}/"))).await,
        StatusCode::OK
    );
    for path in VIEWS {
        let at = format!("{https}/api/v1/{path}");
        assert_eq!(
            status(client.get(&at)).await,
            StatusCode::UNAUTHORIZED,
            "{path}"
        );

        let guessed = client
            .get(&at)
            .header("cookie", "__Host-isthmus-dashboard=0");
        assert_eq!(status(guessed).await, StatusCode::UNAUTHORIZED, "{path}");
    }

    let answer = federation
        .admin(0)
        .open_dashboard(OpenDashboardRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        answer.https_port,
        Some(u32::from(federation.servers[0].dashboard.port()))
    );
    let session = format!("{https}/api/v1/session");
    let sign_in = |link: &str| client.post(&session).json(&json!({ "link": link }));
    assert_eq!(status(sign_in("guess")).await, StatusCode::UNAUTHORIZED);
    let foreign = sign_in(&answer.secret).header("sec-fetch-site", "cross-site");
    assert_eq!(status(foreign).await, StatusCode::FORBIDDEN);
    let signed_in = sign_in(&answer.secret).send().await.unwrap();
    assert_eq!(signed_in.status(), StatusCode::NO_CONTENT);
    let cookie = signed_in.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .to_owned();
    for part in [
        "__Host-",
        "Path=/;",
        "Secure",
        "HttpOnly",
        "SameSite=Strict",
        "Max-Age=28800",
    ] {
        assert!(cookie.contains(part), "{cookie}");
    }
    assert_eq!(
        status(sign_in(&answer.secret)).await,
        StatusCode::UNAUTHORIZED,
        "used twice"
    );

    let pair = cookie.split(';').next().unwrap();
    let headers = HeaderMap::from_iter([("cookie".parse().unwrap(), pair.parse().unwrap())]);
    let with_session = browser().default_headers(headers).build().unwrap();
    assert_eq!(
        status(with_session.get(format!("{https}/api/v1/overview"))).await,
        StatusCode::OK
    );
    // The session is valid at one server only.
    let other = format!(
        "https://{}/dashboard/api/v1/overview",
        federation.servers[1].dashboard
    );
    assert_eq!(
        status(with_session.get(other)).await,
        StatusCode::UNAUTHORIZED
    );
    assert_eq!(
        status(with_session.delete(&session)).await,
        StatusCode::NO_CONTENT
    );
    assert_eq!(
        status(with_session.get(format!("{https}/api/v1/overview"))).await,
        StatusCode::UNAUTHORIZED
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_signed_in_operator_can_drain_from_the_dashboard() {
    let federation = Federation::start().await;
    SampleClusterset {
        clusters: 2,
        services: 3,
    }
    .create(&federation.servers[0].node)
    .await;
    let https = format!(
        "https://{}/dashboard/api/v1",
        federation.servers[0].dashboard
    );
    let loopback = format!("http://{}/dashboard/api/v1", federation.servers[0].http);
    let client = browser().build().unwrap();
    let link = federation
        .admin(0)
        .open_dashboard(OpenDashboardRequest {})
        .await
        .unwrap()
        .into_inner()
        .secret;
    let signed_in = client
        .post(format!("{https}/session"))
        .json(&json!({ "link": link }))
        .send()
        .await
        .unwrap();
    let cookie = signed_in.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split(';')
        .next()
        .unwrap()
        .to_owned();

    let clusters = federation.servers[0]
        .node
        .read(|state, _| state.clusters().cloned().collect::<Vec<_>>());
    let cluster = clusters[0].id.clone();
    let drain_request = |percent: u32| json!({ "cluster": cluster, "percent": percent, "over_seconds": 0, "force": true });
    let put_traffic = |at: &str| client.put(format!("{at}/traffic"));
    let with_session = || put_traffic(&https).header("cookie", &cookie);
    assert_eq!(
        status(put_traffic(&https).json(&drain_request(0))).await,
        StatusCode::UNAUTHORIZED
    );
    assert_eq!(
        status(put_traffic(&loopback).json(&drain_request(0))).await,
        StatusCode::METHOD_NOT_ALLOWED,
        "loopback address is read-only"
    );
    let foreign = with_session()
        .header("sec-fetch-site", "cross-site")
        .json(&drain_request(0));
    assert_eq!(status(foreign).await, StatusCode::FORBIDDEN);
    let form = with_session()
        .header("content-type", "text/plain")
        .body(drain_request(0).to_string());
    assert_eq!(
        status(form).await,
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "a form of another website can send only this type"
    );
    assert_eq!(
        status(with_session().json(&drain_request(101))).await,
        StatusCode::BAD_REQUEST
    );

    let traffic = || {
        federation.servers[0]
            .node
            .read(|state, _| state.cluster(&cluster).unwrap().traffic.get())
    };
    assert_eq!(traffic(), 100, "refused requests change nothing");
    assert_eq!(
        status(with_session().json(&drain_request(40))).await,
        StatusCode::NO_CONTENT
    );
    eventually(LONG, async || traffic() == 40).await.unwrap();
    let audit = client
        .get(format!("{https}/audit"))
        .header("cookie", &cookie)
        .send()
        .await
        .unwrap();
    assert_eq!(audit.headers()["isthmus-operator"], "ana");
    let audit = audit.text().await.unwrap();
    assert!(
        audit.contains("drain_asked") && audit.contains("ana"),
        "{audit}"
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_ends_dashboard_sessions() {
    let federation = Federation::start().await;
    let https = format!(
        "https://{}/dashboard/api/v1",
        federation.servers[0].dashboard
    );
    let client = browser().build().unwrap();

    let link = federation
        .admin(0)
        .open_dashboard(OpenDashboardRequest {})
        .await
        .unwrap()
        .into_inner()
        .secret;

    let signed_in = client
        .post(format!("{https}/session"))
        .json(&json!({ "link": link }))
        .send()
        .await
        .unwrap();

    let cookie = signed_in.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split(';')
        .next()
        .unwrap()
        .to_owned();

    let reads = async || {
        status(
            client
                .get(format!("{https}/overview"))
                .header("cookie", &cookie),
        )
        .await
    };
    assert_eq!(reads().await, StatusCode::OK);

    let ana = "spiffe://lab/isthmus/admin/ana".to_owned();
    let revoke = federation_api::federation::RevokeRequest {
        identity: ana,
        ..Default::default()
    };

    federation.admin(0).revoke(revoke).await.unwrap();
    eventually(LONG, async || reads().await == StatusCode::UNAUTHORIZED)
        .await
        .unwrap();
    federation.stop().await;
}
