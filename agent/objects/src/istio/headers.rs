//! Names of headers, and changes of headers.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use agent_policy::HeaderChanges;
use regex::Regex;
use serde::Deserialize;

use super::values::Line;
use crate::checks::short;
use crate::list::List;

/// Maximum number of changes of the headers of one message.
const MAX_CHANGES: usize = 100;
/// The names of the header that holds the host, in HTTP/1 and HTTP/2.
const HOST_NAMES: [&str; 2] = ["host", ":authority"];

/// The supported variables, and `%%`. For an unknown one, Envoy would reject all routes of a port.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    let names = [
        r"(REQ|RESP)\(:?[[:word:]-]+(\?:?[[:word:]-]+)?\)",
        "(DOWNSTREAM_(DIRECT_REMOTE|REMOTE|LOCAL)|UPSTREAM_(REMOTE|LOCAL))_(ADDRESS(_WITHOUT_PORT)?|PORT)",
        "DOWNSTREAM_(PEER_(SUBJECT|ISSUER|SERIAL|URI_SAN|DNS_SAN|CERT|FINGERPRINT_256)|TLS_(VERSION|CIPHER))",
        r"START_TIME(\((%[0-9]?[A-Za-mo-z]|[ ./:TZ-])+\))?",
        "HOSTNAME|PROTOCOL|REQUESTED_SERVER_NAME|RESPONSE_CODE|RESPONSE_FLAGS|UPSTREAM_HOST",
    ];
    Regex::new(&format!("%({})?%", names.join("|"))).expect("the pattern is constant")
});

/// The name of a header in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct HeaderName(pub(super) String);

impl TryFrom<String> for HeaderName {
    type Error = String;

    fn try_from(mut name: String) -> Result<Self, String> {
        name.make_ascii_lowercase();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
        let token = name.strip_prefix(':').unwrap_or(&name);
        if token.is_empty() || !token.chars().all(is_allowed) {
            return Err(format!("{:?} is not the name of a header", short(&name)));
        }
        Ok(Self(name))
    }
}

/// The value of a header. Envoy replaces variables such as `%REQ(x)%`, and `%%` stands for a
/// percent sign.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Line")]
struct HeaderValue(String);

impl TryFrom<Line> for HeaderValue {
    type Error = &'static str;

    fn try_from(Line(text): Line) -> Result<Self, Self::Error> {
        if VARIABLE.replace_all(&text, "").contains('%') {
            Err("contains a variable that is not supported; write %% for a percent sign")
        } else {
            Ok(Self(text))
        }
    }
}

impl HeaderValue {
    /// `None` if it has a variable.
    fn literal(&self) -> Option<String> {
        if self.0.replace("%%", "").contains('%') {
            return None;
        }

        Some(self.0.replace("%%", "%"))
    }
}

/// Changes of the headers of requests and responses.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Headers {
    pub(super) request: RequestChanges,
    pub(super) response: Changes,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Operations {
    set: BTreeMap<HeaderName, HeaderValue>,
    add: BTreeMap<HeaderName, HeaderValue>,
    remove: List<HeaderName, MAX_CHANGES>,
}

/// Changes of headers other than the host.
#[derive(Default, Deserialize)]
#[serde(try_from = "Operations")]
pub(super) struct Changes(pub(super) HeaderChanges);

impl TryFrom<Operations> for Changes {
    type Error = String;

    fn try_from(Operations { set, add, remove }: Operations) -> Result<Self, String> {
        if set.len() + add.len() > MAX_CHANGES {
            return Err(format!("has more than {MAX_CHANGES} changes"));
        }

        let is_fixed = |HeaderName(name): &HeaderName| name.starts_with(':') || name == "host";
        if let Some(HeaderName(name)) = set.keys().chain(add.keys()).find(|name| is_fixed(name)) {
            return Err(format!("{:?} cannot be changed here", short(name)));
        }

        let has_variables = set
            .values()
            .chain(add.values())
            .any(|value| value.literal().is_none());

        let text = |value: HeaderValue| {
            if has_variables {
                value.0
            } else {
                value.literal().unwrap_or(value.0)
            }
        };

        let pairs = |map: BTreeMap<HeaderName, HeaderValue>| {
            map.into_iter()
                .map(|(HeaderName(name), value)| (name, text(value)))
                .collect()
        };

        // Envoy cannot remove these, and Istio skips them too.
        let remove = remove
            .0
            .into_iter()
            .filter(|name| !is_fixed(name))
            .map(|HeaderName(name)| name)
            .collect();

        Ok(Self(HeaderChanges {
            set: pairs(set),
            add: pairs(add),
            remove,
            has_variables,
        }))
    }
}

/// Changes of the headers of a request. To set the host is the same as `rewrite.authority`.
#[derive(Default, Deserialize)]
#[serde(try_from = "Operations")]
pub(super) struct RequestChanges {
    pub(super) changes: HeaderChanges,
    pub(super) host: Option<String>,
}

impl TryFrom<Operations> for RequestChanges {
    type Error = String;

    fn try_from(mut operations: Operations) -> Result<Self, String> {
        let mut take = |name: &str| {
            let name = HeaderName(name.to_owned());
            operations
                .set
                .remove(&name)
                .or_else(|| operations.add.remove(&name))
        };

        let host = HOST_NAMES
            .into_iter()
            .find_map(&mut take)
            .map(|host| host.literal().ok_or("the host cannot have a variable"))
            .transpose()?;

        let Changes(changes) = operations.try_into()?;
        Ok(Self { changes, host })
    }
}
