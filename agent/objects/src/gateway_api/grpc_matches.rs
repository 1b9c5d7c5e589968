//! Conditions on gRPC requests. Their path is `/service/method`.

use agent_policy::{HttpMatch, Path, Pattern, Text};
use serde::Deserialize;

use super::matches::{MatchType, NamedValue, headers};
use crate::checks;
use crate::list::List;

/// `GRPCRouteMatch`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct GrpcRouteMatch {
    method: Option<MethodMatch>,
    headers: List<NamedValue, 16>,
}

/// `GRPCMethodMatch`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "MethodMatchFields")]
struct MethodMatch(Path);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MethodMatchFields {
    r#type: MatchType,
    service: String,
    method: String,
}

impl TryFrom<MethodMatchFields> for MethodMatch {
    type Error = String;

    fn try_from(
        MethodMatchFields {
            r#type,
            service,
            method,
        }: MethodMatchFields,
    ) -> Result<Self, String> {
        if service.is_empty() && method.is_empty() {
            return Err("requires a service or a method".to_owned());
        }

        if let MatchType::Exact = r#type {
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            if !service
                .split('.')
                .chain([method.as_str()])
                .all(|part| part.chars().all(is_name))
            {
                let name = format!("{service}/{method}");
                return Err(format!(
                    "{:?} is not a gRPC method such as shop.Cart/Add",
                    checks::short(&name)
                ));
            }

            if method.is_empty() {
                return Ok(Self(Path::Segments(format!("/{service}"))));
            }

            if !service.is_empty() {
                return Ok(Self(Path::Text(Text::Exact(format!(
                    "/{service}/{method}"
                )))));
            }
        }

        let part = |part: String| {
            if part.is_empty() {
                "[^/]+".to_owned()
            } else {
                format!("(?:{part})")
            }
        };

        let pattern = Pattern::try_from(format!("/{}/{}", part(service), part(method)));
        Ok(Self(Path::Text(Text::Regex(
            pattern.map_err(|error| error.to_string())?,
        ))))
    }
}

impl From<GrpcRouteMatch> for HttpMatch {
    fn from(fields: GrpcRouteMatch) -> Self {
        let path = fields.method.map(|MethodMatch(path)| path);
        Self {
            path,
            headers: headers(fields.headers),
            ..Self::default()
        }
    }
}
