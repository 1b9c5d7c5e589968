//! Authorizes users by their role, and records denied calls in the audit log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use federation_kit::grpc::TlsPeer;
use federation_model::audit::{Access, Actor, Origin};
use federation_model::{ClusterId, Operator, SpiffeId, User};
use federation_trust::infra::Role;
use federation_trust::verify::verify_peer;
use tokio::time::Instant;
use tonic::{Code, Extensions, Status};

use super::{Caller, Method, identify};
use crate::audit_log;
use crate::services::Context;

/// A caller that repeats a denied method gets one record in this time.
const DENIAL_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of records of denied calls in that time.
const MAX_DENIALS: usize = 1_024;

/// An authenticated user.
#[derive(Debug, Clone)]
pub struct UserCaller {
    pub caller: Caller,
    pub user: User,
    /// The address of the connection.
    pub source: Option<IpAddr>,
}

/// When each identity was last denied each method.
#[derive(Debug, Default)]
pub(crate) struct RecentDenials(Mutex<BTreeMap<(SpiffeId, &'static str), Instant>>);

/// Requires a user of any role, whose certificate is not revoked.
pub fn require_user(context: &Context, extensions: &Extensions) -> Result<UserCaller, Status> {
    let caller = identify(context, extensions, verify_peer)?;
    UserCaller::new(context, caller, source(extensions))
}

/// Requires a user with the role for `method`.
pub fn require_role(
    context: &Context,
    extensions: &Extensions,
    method: Method,
) -> Result<UserCaller, Status> {
    let caller = identify(context, extensions, verify_peer)?;
    let source = source(extensions);

    let user = UserCaller::new(context, caller.clone(), source)
        .inspect_err(|status| record_denial(context, &caller, source, method, status))?;
    user.authorize(context, method, None)?;

    Ok(user)
}

fn source(extensions: &Extensions) -> Option<IpAddr> {
    Some(extensions.get::<TlsPeer>()?.address.ip().to_canonical())
}

impl UserCaller {
    pub(crate) fn new(
        context: &Context,
        caller: Caller,
        source: Option<IpAddr>,
    ) -> Result<Self, Status> {
        context.check_not_revoked(&caller)?;

        let Some(user) = caller.user.clone() else {
            return Err(context.refuse(
                Code::PermissionDenied,
                "not_an_admin",
                "only operators may use this RPC",
            ));
        };
        Ok(Self {
            caller,
            user,
            source,
        })
    }

    /// Checks that the user may call `method`, and may do so for `cluster`.
    pub(crate) fn authorize(
        &self,
        context: &Context,
        method: Method,
        cluster: Option<&ClusterId>,
    ) -> Result<(), Status> {
        let denied_cluster = cluster.filter(|cluster| !self.user.covers(cluster));
        let needed = match denied_cluster {
            Some(cluster) => format!("{} of {cluster}", method.role),
            None if self.user.role < method.role => method.role.to_string(),
            None => return Ok(()),
        };

        let message = format!(
            "{} has the role {}, and {} needs the role {needed}",
            self.user.name,
            self.user.describe_role(),
            method.name
        );
        let status = context.refuse(Code::PermissionDenied, "role_required", message);
        record_denial(context, &self.caller, self.source, method, &status);

        Err(status)
    }

    /// The author of the user's commands.
    pub(crate) fn operator(&self) -> Operator {
        Operator::from_certificate(&self.user.name).with_origin(origin(&self.user, self.source))
    }
}

fn origin(user: &User, source: Option<IpAddr>) -> Origin {
    Origin {
        source,
        via: user.login.as_ref().map(|login| login.cluster.clone()),
    }
}

fn record_denial(
    context: &Context,
    caller: &Caller,
    source: Option<IpAddr>,
    method: Method,
    status: &Status,
) {
    if status.code() != Code::PermissionDenied || !context.denials.admit(&caller.peer.id, method) {
        return;
    }

    let actor = match (&caller.user, &caller.role) {
        (Some(user), _) => Actor::Operator(
            Operator::from_certificate(&user.name).with_origin(origin(user, source)),
        ),
        (None, Role::Agent(cluster)) => Actor::Agent(cluster.clone()),
        (None, _) => Actor::Operator(Operator::from_certificate(&caller.peer.id.to_string())),
    };

    let reason = status
        .metadata()
        .get(federation_api::REASON)
        .and_then(|it| it.to_str().ok());
    let access = Access::Denied {
        method: method.name.to_owned(),
        reason: reason.unwrap_or_default().to_owned(),
        source,
    };

    // The response does not wait for a quorum.
    tokio::spawn(audit_log::record_access(
        context.node.clone(),
        actor,
        access,
    ));
}

impl RecentDenials {
    /// Whether this denial gets a record.
    fn admit(&self, id: &SpiffeId, method: Method) -> bool {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, at| at.elapsed() < DENIAL_INTERVAL);

        let key = (id.clone(), method.name);
        if recent.len() >= MAX_DENIALS || recent.contains_key(&key) {
            return false;
        }

        recent.insert(key, Instant::now());
        true
    }
}
