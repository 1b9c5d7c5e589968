//! Serves the HTTPS port of the dashboard as HTTP on the loopback address of this machine.
//!
//! The CLI verifies the certificate of the server, which a browser cannot do. The proxy has no
//! credentials: the server still requires the session of a sign-in link, so other users of this
//! machine and other websites get no data.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use rustls::ClientConfig;
use tokio::sync::watch;

use crate::client::error_chain;
use crate::failure::{Failure, Kind};

/// Some browsers accept this name, and the attribute `Secure`, only over HTTPS.
const SERVER_COOKIE: &str = "__Host-isthmus-dashboard";
/// Requests contain only a sign-in link or the share of a drain.
const MAX_REQUEST_BYTES: usize = 64 * 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
struct Proxy {
    port: u16,
    http: reqwest::Client,
    /// `https://127.0.0.1:PORT` of the current forwarded port.
    server: watch::Receiver<String>,
}

/// The routes for a listener on `127.0.0.1:port`.
pub(super) fn routes(
    port: u16,
    mut tls: ClientConfig,
    server: watch::Receiver<String>,
) -> Result<Router, Failure> {
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let http = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .build()
        .map_err(|error| Failure::new(Kind::Refused, error_chain(&error)))?;

    Ok(Router::new()
        .fallback(forward)
        .with_state(Proxy { port, http, server }))
}

async fn forward(State(proxy): State<Proxy>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();

    // A website can make its own name resolve to 127.0.0.1.
    let host = head.headers.remove(header::HOST);

    if !["127.0.0.1", "localhost"].iter().any(|name| {
        host.iter()
            .any(|it| *it == format!("{name}:{}", proxy.port))
    }) {
        return (
            StatusCode::MISDIRECTED_REQUEST,
            "use localhost or 127.0.0.1 as the host name\n",
        )
            .into_response();
    }

    let path = head
        .uri
        .path_and_query()
        .map(|path| path.as_str())
        .filter(|path| path.starts_with('/'));
    let (Some(path), Ok(body)) = (path, to_bytes(body, MAX_REQUEST_BYTES).await) else {
        return StatusCode::BAD_REQUEST.into_response();
    };

    // Cookies do not depend on the port, so each proxy has its own name.
    let cookie = format!("isthmus-dashboard-{}", proxy.port);
    rename_request_cookie(&mut head.headers, &cookie);

    let url = format!("{}{path}", *proxy.server.borrow());
    match proxy
        .http
        .request(head.method, url)
        .headers(head.headers)
        .body(body)
        .send()
        .await
    {
        Ok(response) => {
            let mut response = Response::<reqwest::Body>::from(response).map(Body::new);
            rename_response_cookie(response.headers_mut(), &cookie);
            response
        }
        Err(error) => {
            let text = format!(
                "the federation server does not respond: {}\n",
                error_chain(&error)
            );
            (StatusCode::BAD_GATEWAY, text).into_response()
        }
    }
}

/// Also keeps the cookies of other local applications from the server.
fn rename_request_cookie(headers: &mut HeaderMap, name: &str) {
    let cookies = headers.remove(header::COOKIE);
    let mut cookies = cookies
        .iter()
        .filter_map(|it| it.to_str().ok())
        .flat_map(|it| it.split(';'));
    let session = cookies.find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='));
    let renamed = session
        .and_then(|session| HeaderValue::try_from(format!("{SERVER_COOKIE}={session}")).ok());
    headers.extend(renamed.map(|value| (header::COOKIE, value)));
}

fn rename_response_cookie(headers: &mut HeaderMap, name: &str) {
    let renamed = headers.remove(header::SET_COOKIE).and_then(|cookie| {
        let rest = cookie.to_str().ok()?.strip_prefix(SERVER_COOKIE)?;
        let rest = rest
            .replace("; Secure", "")
            .replace("; Path=/;", "; Path=/dashboard/api/;");
        HeaderValue::try_from(format!("{name}{rest}")).ok()
    });
    headers.extend(renamed.map(|value| (header::SET_COOKIE, value)));
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Starts the proxy before a server that returns the cookies of a request, and sets its own.
    async fn start() -> u16 {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let local = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (_, address) = watch::channel(format!("http://{}", server.local_addr().unwrap()));

        let echo = async |headers: HeaderMap| {
            let cookie = format!(
                "{SERVER_COOKIE}=new; Path=/; Max-Age=9; Secure; HttpOnly; SameSite=Strict"
            );
            let seen = [header::COOKIE.as_str(), "sec-fetch-site"].map(|name| headers.get(name));
            ([(header::SET_COOKIE, cookie)], format!("{seen:?}"))
        };

        tokio::spawn(axum::serve(server, Router::new().fallback(echo)).into_future());
        let tls = ClientConfig::builder_with_provider(federation_trust::provider());
        let tls = tls.with_safe_default_protocol_versions().unwrap();
        let tls = tls
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        let port = local.local_addr().unwrap().port();
        tokio::spawn(axum::serve(local, routes(port, tls, address).unwrap()).into_future());
        port
    }

    fn get(port: u16) -> reqwest::RequestBuilder {
        reqwest::Client::builder()
            .no_proxy()
            .build()
            .unwrap()
            .get(format!("http://127.0.0.1:{port}/dashboard/"))
    }

    #[tokio::test]
    async fn proxy_passes_only_its_own_cookie_and_keeps_the_origin_of_a_request() {
        let port = start().await;
        let cookies = format!("other=1; isthmus-dashboard-{port}0=2; isthmus-dashboard-{port}=own");
        let response = get(port)
            .header("cookie", cookies)
            .header("sec-fetch-site", "cross-site")
            .send()
            .await
            .unwrap();

        assert_eq!(
            response.headers()["set-cookie"],
            format!(
                "isthmus-dashboard-{port}=new; Path=/dashboard/api/; Max-Age=9; HttpOnly; SameSite=Strict"
            )
        );

        assert_eq!(
            response.text().await.unwrap(),
            format!(r#"[Some("{SERVER_COOKIE}=own"), Some("cross-site")]"#)
        );
        assert_eq!(
            get(port).send().await.unwrap().text().await.unwrap(),
            "[None, None]"
        );
    }

    #[tokio::test]
    async fn proxy_rejects_other_host_names() {
        let port = start().await;

        for (host, status) in [
            ("localhost", 200),
            ("rebound.example", 421),
            ("127.0.0.1.example", 421),
        ] {
            let response = get(port)
                .header("host", format!("{host}:{port}"))
                .send()
                .await
                .unwrap();
            assert_eq!(response.status(), status, "{host}");
        }
    }
}
