//! The JSON API of the pages. Within `v1` fields may be added; existing ones keep their meaning.

use std::num::NonZeroU16;
use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use federation_model::graph::TimeRange;
use federation_model::{ServiceId, UnixMillis};
use serde::Deserialize;
use tokio::time::Instant;

use super::access::{self, Credential, SESSION_COOKIE};
use super::live::live;
use super::runbooks::runbook;
use super::sessions::SESSION_LIFETIME;
use super::state::{Busy, DashboardState};
use super::views::{
    AuditQuery, EntryKind, GraphFilter, GraphQuery, MAX_SEARCH_BYTES, Period, ServicesQuery,
    TimelineQuery, View,
};

/// The clusterset's time in milliseconds since 1970. Pages show all times relative to it.
const TIME_HEADER: HeaderName = HeaderName::from_static("isthmus-time");

type ApiState = State<Arc<DashboardState>>;

/// Read-only routes.
pub(super) fn routes() -> Router<Arc<DashboardState>> {
    let fixed = |view: View| {
        get(async move |State(state): ApiState| respond(&state, Some(view.clone())).await)
    };

    Router::new()
        .route("/summary", fixed(View::Summary))
        .route("/overview", fixed(View::Overview))
        .route("/trust", fixed(View::Trust))
        .route("/servers", fixed(View::Servers))
        .route("/runbooks/{name}", get(runbook))
        .route(
            "/search",
            get(async |State(state): ApiState, query| respond(&state, search(query)).await),
        )
        .route(
            "/clusters/{cluster}",
            get(async |State(state): ApiState, path, query| {
                respond(&state, cluster(path, query)).await
            }),
        )
        .route(
            "/latency",
            get(async |State(state): ApiState, query| respond(&state, latency(query)).await),
        )
        .route(
            "/graph",
            get(async |State(state): ApiState, query| respond(&state, graph(query)).await),
        )
        .route(
            "/map",
            get(async |State(state): ApiState, query| respond(&state, map(query)).await),
        )
        .route(
            "/timeline",
            get(async |State(state): ApiState, query| respond(&state, timeline(query)).await),
        )
        .route(
            "/transfers",
            get(async |State(state): ApiState, query| respond(&state, transfers(query)).await),
        )
        .route(
            "/services",
            get(async |State(state): ApiState, query| respond(&state, services(query)).await),
        )
        .route(
            "/audit",
            get(async |State(state): ApiState, query| respond(&state, audit(query)).await),
        )
        .route(
            "/services/{namespace}/{name}",
            get(async |State(state): ApiState, path, query| {
                respond(&state, service(path, query)).await
            }),
        )
        .route(
            "/live",
            get(
                async |State(state): ApiState, Extension(credential): Extension<Credential>| {
                    match live(&state, credential) {
                        Ok(events) => events.into_response(),
                        Err(Busy) => busy(),
                    }
                },
            ),
        )
}

/// Routes to sign in and out.
pub(super) fn session_routes() -> Router<Arc<DashboardState>> {
    Router::new().route("/session", axum::routing::post(sign_in).delete(sign_out))
}

/// All query parameters; each route uses some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Params {
    q: String,
    show: String,
    cluster: String,
    namespace: String,
    node: String,
    by: String,
    page: u32,
    sort: String,
    port: Option<NonZeroU16>,
    window: String,
    from: String,
    to: String,
    before: Option<u64>,
    endpoints: bool,
    /// Includes what a drain would do.
    drain: bool,
}

fn text(text: &str) -> Option<String> {
    if text.len() <= MAX_SEARCH_BYTES {
        Some(text.to_lowercase())
    } else {
        None
    }
}

/// An empty parameter is absent. `None` if it is invalid.
fn optional<T: std::str::FromStr>(text: &str) -> Option<Option<T>> {
    if text.is_empty() {
        Some(None)
    } else {
        text.parse().ok().map(Some)
    }
}

fn graph(Query(params): Query<Params>) -> Option<View> {
    /// The longest id is that of an external service.
    const MAX_NODE_BYTES: usize = 253;

    Some(View::Graph(GraphQuery {
        range: optional(&params.window)?.unwrap_or(TimeRange::MINUTE),
        grouping: optional(&params.by)?,
        cluster: optional(&params.cluster)?,
        namespace: text(&params.namespace)?,
        text: text(params.q.trim())?,
        node: (params.node.len() <= MAX_NODE_BYTES).then(|| params.node.to_lowercase())?,
        show: GraphFilter::parse(&params.show)?,
    }))
}

fn search(Query(params): Query<Params>) -> Option<View> {
    text(&params.q).map(View::Search)
}

fn cluster(Path(cluster): Path<String>, Query(params): Query<Params>) -> Option<View> {
    Some(View::Cluster(cluster.parse().ok()?, params.drain))
}

fn map(Query(params): Query<Params>) -> Option<View> {
    optional(&params.cluster).map(View::Map)
}

fn latency(Query(params): Query<Params>) -> Option<View> {
    match (params.from.as_str(), params.to.as_str()) {
        ("", "") => Some(View::Latency(None)),
        (from, to) => Some(View::Latency(Some((from.parse().ok()?, to.parse().ok()?)))),
    }
}

fn period(params: &Params) -> Option<Period> {
    let window = params.window.parse().ok()?;
    let time = |text: &str| text.parse().ok().map(UnixMillis);

    match (params.from.as_str(), params.to.as_str()) {
        ("", "") => Some(Period::Last(window)),
        (from, to) => Some(Period::Between(time(from)?, time(to)?)),
    }
}

fn timeline(Query(params): Query<Params>) -> Option<View> {
    Some(View::Timeline(TimelineQuery {
        period: period(&params)?,
        kind: optional::<EntryKind>(&params.show)?,
        text: text(&params.q)?,
    }))
}

fn transfers(Query(params): Query<Params>) -> Option<View> {
    period(&params).map(View::Transfers)
}

fn services(Query(params): Query<Params>) -> Option<View> {
    let cluster = optional(&params.cluster)?;
    let text = text(&params.q)?;
    let show = params.show.parse().ok()?;
    let sort = params.sort.parse().ok()?;

    Some(View::Services(ServicesQuery {
        text,
        show,
        cluster,
        sort,
        page: params.page,
    }))
}

fn service(
    Path((namespace, name)): Path<(String, String)>,
    Query(params): Query<Params>,
) -> Option<View> {
    let service = ServiceId {
        namespace: namespace.parse().ok()?,
        name: name.parse().ok()?,
    };
    Some(View::Service(service, params.port))
}

fn audit(Query(params): Query<Params>) -> Option<View> {
    let text = text(&params.q)?;
    Some(View::Audit(AuditQuery {
        text,
        before: params.before,
        endpoints: params.endpoints,
    }))
}

/// Responds with a view. `None`: the query parameters are invalid.
async fn respond(state: &DashboardState, view: Option<View>) -> Response {
    let Some(view) = view else {
        return (StatusCode::BAD_REQUEST, "invalid query parameters\n").into_response();
    };

    match state.view(view).await {
        Err(Busy) => busy(),
        Ok(None) => (StatusCode::NOT_FOUND, "not found\n").into_response(),
        Ok(Some(json)) => {
            let headers = [
                (header::CONTENT_TYPE, "application/json".to_owned()),
                (header::CACHE_CONTROL, "no-store".to_owned()),
                (TIME_HEADER, state.now().0.to_string()),
            ];
            (headers, json).into_response()
        }
    }
}

fn busy() -> Response {
    let retry_after = [(header::RETRY_AFTER, "5")];
    (
        StatusCode::SERVICE_UNAVAILABLE,
        retry_after,
        "this server has too many dashboard viewers; retry later\n",
    )
        .into_response()
}

/// The body of a sign-in request.
#[derive(Deserialize)]
struct SignIn {
    link: String,
}

async fn sign_in(
    State(state): ApiState,
    headers: HeaderMap,
    Json(request): Json<SignIn>,
) -> Response {
    if !access::is_own_page(&headers) {
        return StatusCode::FORBIDDEN.into_response();
    }

    let Some(session) = state
        .context()
        .sessions
        .sign_in(&request.link, Instant::now())
    else {
        return (
            StatusCode::UNAUTHORIZED,
            "the sign-in link was used or has expired\n",
        )
            .into_response();
    };

    tracing::info!("an operator signed in to the dashboard");
    let session = session.text();
    let max_age = SESSION_LIFETIME.as_secs();
    let cookie = format!(
        "{SESSION_COOKIE}={session}; Path=/; Max-Age={max_age}; Secure; HttpOnly; SameSite=Strict"
    );
    (StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response()
}

async fn sign_out(State(state): ApiState, headers: HeaderMap) -> Response {
    if !access::is_own_page(&headers) {
        return StatusCode::FORBIDDEN.into_response();
    }
    if let Some(session) = access::session(&headers) {
        state.context().sessions.sign_out(session, Instant::now());
    }
    let cookie = format!("{SESSION_COOKIE}=; Path=/; Max-Age=0; Secure; HttpOnly; SameSite=Strict");
    (StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response()
}
