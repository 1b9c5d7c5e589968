//! Access control and security headers of the dashboard.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use federation_kit::request_headers::{cookie, has_loopback_host};
use federation_model::{ClusterId, User};

use super::state::DashboardState;
use crate::authz::{Method, UserCaller};
use crate::https::HttpsClient;

/// The session cookie. Browsers accept the prefix `__Host-` only from the same host over HTTPS.
pub(super) const SESSION_COOKIE: &str = "__Host-isthmus-dashboard";

/// Response header with the name of the signed-in user.
const OPERATOR_HEADER: HeaderName = HeaderName::from_static("isthmus-operator");
/// Response header with the clusters that the user may drain: `*`, or their names with commas.
const DRAINS_HEADER: HeaderName = HeaderName::from_static("isthmus-drains");

/// Access rules of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Loopback address: the admin endpoint admits only root and the server's own user.
    Loopback,
    /// HTTPS port: requires a session.
    SignedIn,
}

/// How a viewer was admitted.
#[derive(Debug, Clone)]
pub(super) enum Credential {
    Loopback,
    Session(Arc<str>),
}

/// The Content-Security-Policy: scripts and styles of this server only, no HTML from strings, no
/// embedding in other pages.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// Adds the security headers to every response.
pub(super) async fn add_security_headers(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    let headers = response.headers_mut();

    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }

    for (name, value) in [
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }

    response
}

/// On a loopback address, accepts only host names of this machine. Otherwise a website could read
/// the data through a DNS name that resolves to 127.0.0.1 (DNS rebinding).
pub(super) async fn check_host(
    State(access): State<Access>,
    request: Request,
    next: Next,
) -> Response {
    if access == Access::Loopback && !has_loopback_host(request.headers()) {
        let message = "use localhost or 127.0.0.1 as the host name\n";
        return (StatusCode::MISDIRECTED_REQUEST, message).into_response();
    }
    next.run(request).await
}

/// Refuses requests from other websites and, on the HTTPS port, requests without a session.
pub(super) async fn check_session(
    State((access, state)): State<(Access, Arc<DashboardState>)>,
    mut request: Request,
    next: Next,
) -> Response {
    if !is_own_page(request.headers()) {
        return (
            StatusCode::FORBIDDEN,
            "requests from other websites are denied\n",
        )
            .into_response();
    }

    let credential = match access {
        Access::Loopback => Credential::Loopback,
        Access::SignedIn => {
            Credential::Session(session(request.headers()).unwrap_or_default().into())
        }
    };

    let mut headers = HeaderMap::new();
    if let Credential::Session(session) = &credential {
        let Some(UserCaller { user, .. }) = state.user(session, None) else {
            return unauthorized();
        };
        if let Some(ConnectInfo(HttpsClient(peer))) = request.extensions().get() {
            peer.authentication.confirm(&user.name);
        }
        headers = user_headers(&user);
    }

    request.extensions_mut().insert(credential);
    let mut response = next.run(request).await;
    response.headers_mut().extend(headers);

    response
}

/// The pages offer only what the user may do.
fn user_headers(user: &User) -> HeaderMap {
    let mut headers = vec![(OPERATOR_HEADER, user.name.clone())];

    if user.role >= Method::find("Drain").role {
        let clusters: Vec<&str> = user.clusters.iter().map(ClusterId::as_str).collect();
        let value = if clusters.is_empty() {
            "*".to_owned()
        } else {
            clusters.join(",")
        };
        headers.push((DRAINS_HEADER, value));
    }

    headers
        .into_iter()
        .filter_map(|(name, text)| Some((name, HeaderValue::try_from(text).ok()?)))
        .collect()
}

/// The response without a valid session.
pub(super) fn unauthorized() -> Response {
    (StatusCode::UNAUTHORIZED, "a valid session is required\n").into_response()
}

/// Whether the request comes from the dashboard's own pages, by `Sec-Fetch-Site`. Only browsers
/// send this header, so requests without it are accepted.
pub(super) fn is_own_page(headers: &HeaderMap) -> bool {
    let site = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
    matches!(site, None | Some(b"same-origin" | b"none"))
}

/// The session secret in the cookie.
pub(super) fn session(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, SESSION_COOKIE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers_with(name: HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.parse().unwrap())])
    }

    #[test]
    fn only_loopback_host_names_are_accepted() {
        for (host, expected) in [
            ("localhost", true),
            ("LOCALHOST:7402", true),
            ("127.0.0.1:7402", true),
            ("127.8.0.3", true),
            ("[::1]:7402", true),
            ("rebound.example:7402", false),
            ("localhost.example", false),
            ("127.0.0.1.example", false),
            ("192.0.2.1", false),
            ("", false),
        ] {
            assert_eq!(
                has_loopback_host(&headers_with(header::HOST, host)),
                expected,
                "{host}"
            );
        }

        assert!(!has_loopback_host(&HeaderMap::new()));
    }

    #[test]
    fn session_is_found_among_other_cookies() {
        for (cookies, expected) in [
            (format!("a=b; {SESSION_COOKIE}=x1; c"), Some("x1")),
            (format!("{SESSION_COOKIE}="), Some("")),
            (format!("not{SESSION_COOKIE}=x1"), None),
            (String::new(), None),
        ] {
            assert_eq!(
                session(&headers_with(header::COOKIE, &cookies)),
                expected,
                "{cookies}"
            );
        }
    }
}
