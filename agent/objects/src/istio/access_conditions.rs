//! The conditions under `when`, and constructors for all conditions of an AuthorizationPolicy.

use agent_policy::{Attribute, ClientIdentity, Condition, Glob};
use serde::Deserialize;

use super::access_values::{PortText, TrustDomainText};
use super::headers::HeaderName;

/// A condition whose attribute is a text.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct When {
    key: String,
    #[serde(default)]
    values: Vec<String>,
    #[serde(default)]
    not_values: Vec<String>,
}

/// All keys.
const KEYS: &str = "request.headers[NAME], request.auth.claims[NAME], request.auth.principal, request.auth.audiences, \
                    request.auth.presenter, source.ip, remote.ip, source.namespace, source.principal, source.serviceAccount, \
                    source.trustDomain, destination.ip, destination.port and connection.sni";

/// Splits `key[a][b]` into `key` and its names.
fn named(key: &str) -> Option<(&str, Vec<&str>)> {
    let (key, names) = key.strip_suffix(']')?.split_once('[')?;
    let names: Vec<&str> = names.split("][").collect();
    if names
        .iter()
        .all(|name| !name.is_empty() && !name.contains(['[', ']']))
    {
        Some((key, names))
    } else {
        None
    }
}

fn claim(names: Vec<&str>) -> impl Fn(Vec<Glob>) -> Attribute {
    let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    move |globs| Attribute::Claim(names.clone(), globs)
}

/// Adds a condition if it has values.
pub(super) fn add<T>(
    all: &mut Vec<Condition>,
    values: [Vec<T>; 2],
    attribute: impl Fn(Vec<T>) -> Attribute,
) {
    for (is_negated, values) in [false, true].into_iter().zip(values) {
        if !values.is_empty() {
            all.push(Condition::new(attribute(values), is_negated));
        }
    }
}

pub(super) fn identities(identity: fn(Glob) -> ClientIdentity) -> impl Fn(Vec<Glob>) -> Attribute {
    move |globs| Attribute::Identity(globs.into_iter().map(identity).collect())
}

pub(super) fn trust_domains(domains: Vec<TrustDomainText>) -> Attribute {
    identities(ClientIdentity::Principal)(domains.into_iter().flat_map(|domain| domain.0).collect())
}

/// `name` or `namespace/name`.
pub(super) fn accounts(own: &str, accounts: Vec<String>) -> Attribute {
    let account = |account: String| {
        let (namespace, name) = account.split_once('/').unwrap_or((own, &account));
        ClientIdentity::Account {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    };
    Attribute::Identity(accounts.into_iter().map(account).collect())
}

pub(super) fn ports(ports: Vec<PortText>) -> Attribute {
    Attribute::Port(ports.into_iter().map(|port| port.0.0).collect())
}

impl When {
    /// `namespace` is that of the resource.
    pub(super) fn conditions(self, namespace: &str) -> Result<Vec<Condition>, String> {
        fn parse<T: TryFrom<String, Error: ToString>>(
            values: [Vec<String>; 2],
        ) -> Result<[Vec<T>; 2], String> {
            let parse = |value| T::try_from(value).map_err(|error| error.to_string());
            let [values, others] =
                values.map(|all| all.into_iter().map(parse).collect::<Result<Vec<T>, _>>());
            Ok([values?, others?])
        }

        let Self {
            key,
            values,
            not_values,
        } = self;
        if values.is_empty() && not_values.is_empty() {
            return Err("needs values or notValues".to_owned());
        }

        let mut all = Vec::new();
        let values = [values, not_values];

        match key.as_str() {
            "source.ip" => add(&mut all, parse(values)?, Attribute::Address),
            "remote.ip" => add(&mut all, parse(values)?, Attribute::ForwardedAddress),
            "destination.ip" => add(&mut all, parse(values)?, Attribute::Destination),
            "destination.port" => add(&mut all, parse(values)?, ports),
            "source.principal" => add(
                &mut all,
                parse(values)?,
                identities(ClientIdentity::Principal),
            ),
            "source.namespace" => add(
                &mut all,
                parse(values)?,
                identities(ClientIdentity::Namespace),
            ),
            "source.serviceAccount" => add(&mut all, values, |names| accounts(namespace, names)),
            "source.trustDomain" => add(&mut all, parse(values)?, trust_domains),
            "connection.sni" => add(&mut all, parse(values)?, Attribute::ServerName),
            "request.auth.principal" => add(&mut all, parse(values)?, Attribute::TokenSubject),
            "request.auth.audiences" => add(&mut all, parse(values)?, claim(vec!["aud"])),
            "request.auth.presenter" => add(&mut all, parse(values)?, claim(vec!["azp"])),
            _ => match named(&key) {
                Some(("request.headers", names)) if names.len() == 1 => {
                    let HeaderName(name) = names.concat().try_into()?;
                    add(&mut all, parse(values)?, |globs| {
                        Attribute::Header(name.clone(), globs)
                    });
                }
                Some(("request.auth.claims", names)) => add(&mut all, parse(values)?, claim(names)),
                _ if key.starts_with("experimental.") => {
                    return Err(format!("is not supported: use one of {KEYS}"));
                }
                _ => return Err(format!("is not one of {KEYS}")),
            },
        }

        Ok(all)
    }
}
