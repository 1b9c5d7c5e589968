//! What happens to a request that a rule matches.

use federation_model::ServiceId;
use serde::{Deserialize, Serialize};

use crate::{Destination, Forward, Pattern};

/// What happens to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// It is forwarded.
    Forward(Box<Forward>),
    /// The client is told another address.
    Redirect(Redirect),
    /// The proxy answers.
    Respond {
        /// The status code.
        status: u16,
        body: String,
        /// Changes of its headers.
        #[serde(default)]
        headers: HeaderChanges,
    },
}

impl Action {
    /// Whether a client gets another result than from any pod of the `called` service. Timeouts and
    /// retries do not count.
    pub fn changes_requests_to(&self, called: &ServiceId) -> bool {
        let Some(forward) = self.as_forward() else {
            return true;
        };

        let mut destinations = forward.to.iter().filter_map(|it| it.to.as_ref());
        let mut weighted = forward.to.iter();
        forward.path.is_some()
            || forward.host.is_some()
            || !forward.request.is_empty()
            || weighted.any(|it| it.host.is_some() || !it.request.is_empty())
            || destinations.any(|to| to.service.id != *called || to.subset.is_some())
    }

    /// How the request is forwarded, if it is.
    pub fn as_forward(&self) -> Option<&Forward> {
        if let Self::Forward(forward) = self {
            Some(forward)
        } else {
            None
        }
    }

    /// All destinations and mirrors.
    pub fn destinations(&self) -> impl Iterator<Item = &Destination> {
        self.as_forward()
            .into_iter()
            .flat_map(|Forward { to, mirrors, .. }| {
                to.iter()
                    .filter_map(|to| to.to.as_ref())
                    .chain(mirrors.iter().map(|mirror| &mirror.to))
            })
    }

    /// The same as [`Self::destinations`], to change them.
    pub fn destinations_mut(&mut self) -> impl Iterator<Item = &mut Destination> {
        let forward = if let Self::Forward(forward) = self {
            Some(&mut **forward)
        } else {
            None
        };

        forward.into_iter().flat_map(|Forward { to, mirrors, .. }| {
            let mirrors = mirrors.iter_mut().map(|mirror| &mut mirror.to);
            to.iter_mut().filter_map(|to| to.to.as_mut()).chain(mirrors)
        })
    }
}

/// Tells the client another address. Parts that are `None` remain as in the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// `http` or `https`.
    pub scheme: Option<String>,
    /// The host, without a port.
    pub host: Option<String>,
    pub port: RedirectPort,
    pub path: Option<PathRewrite>,
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// Changes of the headers of the response.
    #[serde(default)]
    pub headers: HeaderChanges,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedirectPort {
    /// That of the request, unless the scheme changes.
    Keep,
    /// The usual one of the scheme, which is left out.
    OfScheme,
    /// The one to which the client has connected, also if the scheme changes.
    OfListener,
    /// This one. It is left out if it is the usual one of the scheme.
    Number(u16),
}

/// How the path changes. The query remains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathRewrite {
    /// Replaces the whole path.
    Full(String),
    /// Replaces the prefix that the rule matched, or the whole path if the rule matched an exact
    /// one.
    Prefix(String),
    /// The same without regard to segments: with `/` instead of `/api`, `/api/users` becomes
    /// `//users`.
    LiteralPrefix(String),
    /// Replaces each match. `\1` stands for the first group.
    Regex {
        /// What is replaced.
        pattern: Pattern,
        /// By what.
        replacement: String,
    },
}

/// Changes of headers. Removals come first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderChanges {
    /// Replaces all values of a header.
    pub set: Vec<(String, String)>,
    /// Adds a value to a header.
    pub add: Vec<(String, String)>,
    /// Removes a header.
    pub remove: Vec<String>,
    /// Whether the values are in Envoy's format, with variables such as `%REQ(x)%`. Otherwise they
    /// are literal.
    #[serde(default)]
    pub has_variables: bool,
}

impl HeaderChanges {
    /// Whether it leaves all headers as they are.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.add.is_empty() && self.remove.is_empty()
    }
}
