//! The dashboard: web pages with the state that this server knows.
//!
//! On a loopback address it is read-only, and open to root and the server's own user. On its HTTPS
//! port it is for users who sign in with a link from `isthmus dashboard`; operators and
//! administrators can also drain clusters.
//!
//! All viewers share each view, so that their number does not determine the load of the server.
//!
//! Reading order: [`snapshot`] (input of all views) → [`views`] (pure) → [`state`] (shared views) →
//! [`api`] and [`live`] → [`access`] and [`sessions`] → [`traffic`] → [`assets`] (the pages in
//! `static/`) → [`port`].
//!
//! Tests: unit tests beside the views; `tests/it/dashboard.rs` loads every page in Chromium.

mod access;
mod api;
mod assets;
mod live;
mod port;
mod runbooks;
mod sessions;
mod snapshot;
mod state;
#[cfg(test)]
pub(crate) mod test_state;
mod traffic;
mod views;

use std::sync::Arc;

use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Redirect;
use axum::routing::get;

use self::access::Access;
pub use self::port::DashboardPort;
pub(crate) use self::sessions::LINK_LIFETIME;
pub use self::sessions::{Secret, Sessions};
use self::state::DashboardState;
use crate::services::Context;

/// The dashboard of one server. Clones share its state.
#[derive(Debug, Clone)]
pub struct Dashboard(Arc<DashboardState>);

impl Dashboard {
    /// Creates the dashboard of the server with this context.
    #[must_use]
    pub fn new(context: Arc<Context>) -> Self {
        Self(Arc::new(DashboardState::new(context)))
    }

    /// Routes for a loopback address: no sign-in, read-only.
    pub fn loopback_routes(&self) -> Router {
        self.routes(Access::Loopback)
    }

    /// Routes for the HTTPS port: data and changes require a session.
    fn https_routes(&self) -> Router {
        self.routes(Access::SignedIn)
    }

    fn routes(&self, access: Access) -> Router {
        let state = Arc::clone(&self.0);
        let mut data = api::routes().layer(from_fn_with_state(
            (access, Arc::clone(&state)),
            access::check_session,
        ));

        if access == Access::SignedIn {
            data = data.merge(api::session_routes()).merge(traffic::routes());
        }

        Router::new()
            .route("/", get(async || Redirect::temporary("/dashboard/")))
            .merge(assets::routes())
            .nest("/dashboard/api/v1", data)
            .layer(from_fn_with_state(access, access::check_host))
            .layer(from_fn(access::add_security_headers))
            .with_state(state)
    }
}
