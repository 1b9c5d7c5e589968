//! Istio's `HTTPMatchRequest`.

use std::collections::BTreeMap;

use agent_policy::{HttpMatch, Path, ValueMatch, claim_path};
use federation_model::Namespace;
use serde::Deserialize;

use super::headers::HeaderName;
use super::text_match::TextMatch;
use super::values::{Name, Port};

/// Maximum number of conditions on headers and query parameters in one match.
const MAX_CONDITIONS: usize = 100;

/// Conditions on a request, and the gateways at which they apply.
#[derive(Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct Match {
    pub(super) gateways: Vec<String>,
    pub(super) conditions: HttpMatch,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    name: Option<String>,
    uri: Option<TextMatch>,
    scheme: Option<TextMatch>,
    method: Option<TextMatch>,
    authority: Option<TextMatch>,
    headers: BTreeMap<MatchedName, TextMatch>,
    port: Option<Port>,
    source_labels: BTreeMap<String, String>,
    gateways: Vec<String>,
    query_params: BTreeMap<Name, TextMatch>,
    ignore_uri_case: bool,
    without_headers: BTreeMap<MatchedName, TextMatch>,
    source_namespace: Option<Namespace>,
}

/// A header, or a claim of a JWT.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
struct MatchedName(String);

impl TryFrom<String> for MatchedName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Ok(Self(if claim_path(&name).is_some() {
            name
        } else {
            HeaderName::try_from(name)?.0
        }))
    }
}

impl TryFrom<Fields> for Match {
    type Error = String;

    fn try_from(fields: Fields) -> Result<Self, String> {
        if fields.headers.len() + fields.without_headers.len() + fields.query_params.len()
            > MAX_CONDITIONS
        {
            return Err(format!("has more than {MAX_CONDITIONS} conditions"));
        }

        let text = |condition: Option<TextMatch>| condition.and_then(|TextMatch(text)| text);
        let is = |TextMatch(text)| text.map_or(ValueMatch::Present, ValueMatch::Is);
        let is_not = |TextMatch(text)| text.map_or(ValueMatch::Absent, ValueMatch::IsNot);
        let with = fields
            .headers
            .into_iter()
            .map(|(MatchedName(name), value)| (name, is(value)));

        let without = fields
            .without_headers
            .into_iter()
            .map(|(MatchedName(name), value)| (name, is_not(value)));

        let conditions = HttpMatch {
            path: text(fields.uri).map(Path::Text),
            ignore_path_case: fields.ignore_uri_case,
            scheme: text(fields.scheme),
            method: text(fields.method),
            authority: text(fields.authority),
            headers: with.chain(without).collect(),
            query: fields
                .query_params
                .into_iter()
                .map(|(Name(name), TextMatch(text))| (name, text))
                .collect(),
            port: fields.port.map(|Port(port)| port.get()),
            client_namespace: fields.source_namespace,
            client_labels: fields.source_labels,
        };

        Ok(Self {
            gateways: fields.gateways,
            conditions,
        })
    }
}
