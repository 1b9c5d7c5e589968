//! Converts Istio's `meshConfig` to chart values.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use agent_inject::fields::Fields;
use agent_inject::istio::ProxyConfig;
use agent_objects::{check_headers, parse_duration};
use agent_policy::{Authorizer, ISTIO_ROOT};
use serde_json::{Value, json};

use super::Installation;
use super::pointer::Fields as _;
use crate::json::without_nulls;

/// Returns the fields without an equivalent.
pub(super) fn convert(config: Value, installation: &mut Installation) -> Vec<String> {
    let mut fields = Fields(config);
    for always in [
        "/enableAutoMtls",
        "/enablePrometheusMerge",
        "/enableTracing",
    ] {
        fields.accept(always, true);
    }

    fields.take::<String>("/defaultConfig/discoveryAddress");

    if let Some(root) = fields
        .take::<String>("/rootNamespace")
        .filter(|root| root != ISTIO_ROOT)
    {
        installation.add("sidecars/rootNamespaces", root.into());
    }

    trust_domains(&mut fields, installation);
    traffic(&mut fields, installation);
    extension_providers(&mut fields, installation);
    access_log(&mut fields, installation);
    default_providers(&mut fields, installation);
    let of_proxies = proxy_config(&mut fields, installation);

    let mut rest = fields.rest();
    rest.extend(
        of_proxies
            .iter()
            .map(|field| format!("defaultConfig.{field}")),
    );
    rest
}

fn trust_domains(fields: &mut Fields, installation: &mut Installation) {
    // Each cluster has its own trust domain, so that of Istio becomes another name for it.
    let domains = fields.take("/trustDomain").into_iter().chain(
        fields
            .take::<Vec<String>>("/trustDomainAliases")
            .unwrap_or_default(),
    );

    for domain in domains.filter(|domain| domain != "cluster.local") {
        installation.add("sidecars/trustDomainAliases", domain.into());
    }
}

fn traffic(fields: &mut Fields, installation: &mut Installation) {
    installation.set(
        "sidecars/outboundTrafficPolicy",
        fields.take::<String>("/outboundTrafficPolicy/mode"),
    );

    for level in [
        "DEFAULT",
        "BASE",
        "NONE",
        "MERGE_SLASHES",
        "DECODE_AND_MERGE_SLASHES",
    ] {
        if fields.accept("/pathNormalization/normalization", level)
            && !["DEFAULT", "BASE"].contains(&level)
        {
            installation.set("sidecars/pathNormalization", level);
        }
    }
}

fn extension_providers(fields: &mut Fields, installation: &mut Installation) {
    let providers = fields.0.list("/extensionProviders").len();
    for index in 0..providers {
        let at = format!("/extensionProviders/{index}");
        let name: String = fields.take(&format!("{at}/name")).unwrap_or_default();
        let mut provider = Provider { fields, at };

        installation.set(
            &format!("sidecars/authorizers/{name}"),
            provider.authorizer().map(without_nulls),
        );
        installation.set(
            &format!("telemetry/providers/{name}"),
            provider.telemetry().map(without_nulls),
        );
    }
}

/// A list with an unknown provider stays in `fields`, so that it is reported.
fn default_providers(fields: &mut Fields, installation: &mut Installation) {
    for signal in ["metrics", "accessLogging", "tracing"] {
        let path = format!("/defaultProviders/{signal}");
        let known = |name: &Value| has_telemetry_provider(installation, name.text(""));
        if fields.0.list(&path).iter().all(known) {
            installation.set(&format!("telemetry{path}"), fields.take::<Value>(&path));
        }
    }
}

/// Returns the fields of `defaultConfig` without an equivalent.
fn proxy_config(fields: &mut Fields, installation: &mut Installation) -> Vec<String> {
    let ProxyConfig {
        concurrency,
        topology,
        mut unsupported,
    } = fields
        .take::<Value>("/defaultConfig")
        .unwrap_or_default()
        .into();

    installation.set("ingress/topology/trustedProxies", topology.trusted_proxies);
    installation.set("ingress/topology/proxyProtocol", topology.proxy_protocol);

    if concurrency.is_some_and(|threads| threads.get() != 2) {
        unsupported.push("concurrency".to_owned());
    }
    unsupported
}

pub(super) fn has_telemetry_provider(installation: &Installation, name: &str) -> bool {
    ["prometheus", "envoy"].contains(&name)
        || installation
            .chart_values()
            .telemetry
            .providers
            .contains_key(name)
}

fn access_log(fields: &mut Fields, installation: &mut Installation) {
    let is_json = fields
        .take::<String>("/accessLogEncoding")
        .is_some_and(|encoding| encoding == "JSON");
    let format = fields
        .take::<String>("/accessLogFormat")
        .filter(|format| !format.is_empty());

    if fields.accept("/accessLogFile", "") || !fields.accept("/accessLogFile", "/dev/stdout") {
        return;
    }

    let name = match format {
        None if is_json => "envoy-json",
        None => "envoy",
        Some(text) => {
            let (key, format) = match serde_json::from_str::<Value>(&text) {
                Ok(fields) if is_json => ("fields", fields),
                _ => ("text", text.into()),
            };
            installation.set(
                "telemetry/providers/access-log",
                json!({"protocol": "stdout", key: format}),
            );
            "access-log"
        }
    };

    installation.set("telemetry/defaultProviders/accessLogging", [name]);
}

/// Protobuf's JSON allows a number as a string.
fn number<T: std::str::FromStr>(value: &Value) -> Option<T> {
    value.to_string().trim_matches('"').parse().ok()
}

/// An entry of `extensionProviders`.
struct Provider<'a> {
    fields: &'a mut Fields,
    at: String,
}

impl Provider<'_> {
    /// Continues with the fields of this kind, if the provider is one.
    fn is(&mut self, kind: &str) -> bool {
        let inner = format!("{}/{kind}", self.at);
        self.fields
            .0
            .pointer(&inner)
            .map(|_| self.at = inner)
            .is_some()
    }

    fn take(&mut self, field: &str) -> Option<Value> {
        self.fields.take(&format!("{}/{field}", self.at))
    }

    /// Takes a field if `convert` accepts it. Otherwise it is reported.
    fn convert<T>(&mut self, field: &str, convert: impl FnOnce(&Value) -> Option<T>) -> Option<T> {
        let converted = convert(self.fields.0.pointer(&format!("{}/{field}", self.at))?)?;
        self.take(field).map(|_| converted)
    }

    /// `namespace/name:port`. The host of a ServiceEntry has no equivalent.
    fn service(&mut self) -> Option<String> {
        let host = self
            .fields
            .0
            .at(&self.at)
            .text("/service")
            .rsplit('/')
            .next()?
            .to_owned();

        let (name, namespace) = host.split_once(".svc")?.0.split_once('.')?;
        let port = self.take("service").and_then(|_| self.take("port"))?;
        Some(format!(
            "{namespace}/{name}:{}",
            port.to_string().trim_matches('"')
        ))
    }

    fn authorizer(&mut self) -> Option<Value> {
        let (_, protocol) = [("envoyExtAuthzGrpc", "grpc"), ("envoyExtAuthzHttp", "http")]
            .into_iter()
            .find(|(kind, _)| self.is(kind))?;
        let timeout = self.convert("timeout", |text| parse_duration(text.as_str()?));
        let status = self.convert("statusOnError", |status| {
            number::<u16>(status).filter(|status| Authorizer::is_known_status(*status))
        });

        let added = self.convert("includeAdditionalHeadersInCheck", |headers| {
            let headers: BTreeMap<String, String> = serde_json::from_value(headers.clone()).ok()?;
            check_headers(&headers).ok().map(|()| headers)
        });

        // The deprecated list counts only without the other one.
        let deprecated = self.take("includeHeadersInCheck");
        let included = self
            .take("includeRequestHeadersInCheck")
            .filter(|names| *names != json!([]));

        Some(json!({
            "service": self.service()?,
            "protocol": protocol,
            // Istio waits for ten minutes.
            "timeoutMillis": timeout.map_or(600_000, |timeout| timeout.as_millis()),
            "allowOnFailure": self.take("failOpen"),
            "statusOnFailure": status,
            "maxBodyBytes": self.convert("includeRequestBodyInCheck/maxRequestBytes", number::<NonZeroU32>),
            "allowPartialBody": self.take("includeRequestBodyInCheck/allowPartialMessage"),
            "rawBody": self.take("includeRequestBodyInCheck/packAsBytes"),
            "clearRouteCache": self.take("clearRouteCache"),
            "pathPrefix": self.take("pathPrefix"),
            "requestHeaders": included.or(deprecated),
            "addedHeaders": added,
            "forwardedHeaders": self.take("headersToUpstreamOnAllow"),
            "responseHeaders": self.take("headersToDownstreamOnAllow"),
            "refusalHeaders": self.take("headersToDownstreamOnDeny"),
        }))
    }

    fn telemetry(&mut self) -> Option<Value> {
        let kinds = [
            ("zipkin", "zipkin"),
            ("opentelemetry", "otlp-grpc"),
            ("envoyOtelAls", "otlp-grpc"),
            ("envoyFileAccessLog", "stdout"),
        ];

        let (_, mut protocol) = kinds.into_iter().find(|(kind, _)| self.is(kind))?;
        if self.is("http") {
            self.fields
                .accept(&format!("{}/path", self.at), "/v1/traces");
            protocol = "otlp-http";
            self.at = self.at.trim_end_matches("/http").to_owned();
        }

        self.fields
            .accept(&format!("{}/path", self.at), "/dev/stdout");

        let service = if protocol == "stdout" {
            None
        } else {
            Some(self.service()?)
        };

        let fields = self.take("logFormat/labels");
        let text = if fields.is_none() {
            self.take("logFormat/text")
        } else {
            None
        };
        Some(json!({"protocol": protocol, "service": service, "text": text, "fields": fields}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorizer_keeps_its_settings_and_reports_what_envoy_would_reject() {
        let added = json!({"x-return-to": "https://%REQ(:authority)%%REQ(:path)%"});
        let login = json!({
            "service": "login.sso.svc.cluster.local", "port": "80", "timeout": "2s", "statusOnError": "503",
            "includeHeadersInCheck": ["cookie"], "includeAdditionalHeadersInCheck": added,
            "includeRequestBodyInCheck": {"maxRequestBytes": 4096, "allowPartialMessage": true},
            "headersToUpstreamOnAllow": ["x-login-*"], "headersToDownstreamOnAllow": ["set-cookie"],
        });

        let odd = json!({
            "service": "odd.sso.svc.cluster.local", "port": 80,
            "statusOnError": "599", "includeAdditionalHeadersInCheck": {"a": "%UNKNOWN%"},
        });

        let providers = json!([{"name": "login", "envoyExtAuthzHttp": login}, {"name": "odd", "envoyExtAuthzHttp": odd}]);
        let config = json!({"pathNormalization": {"normalization": "MERGE_SLASHES"}, "extensionProviders": providers});
        let mut installation = Installation::default();
        let rest = convert(config, &mut installation);
        assert!(
            rest.len() == 2 && rest.iter().all(|field| field.contains("[1]")),
            "{rest:?}"
        );

        let expected = json!({
            "service": "sso/login:80", "protocol": "http", "timeoutMillis": 2000, "statusOnFailure": 503,
            "requestHeaders": ["cookie"], "addedHeaders": added, "maxBodyBytes": 4096, "allowPartialBody": true,
            "forwardedHeaders": ["x-login-*"], "responseHeaders": ["set-cookie"],
        });

        assert_eq!(
            *installation.values.at("/sidecars/authorizers/login"),
            expected
        );
        assert_eq!(
            *installation.values.at("/sidecars/pathNormalization"),
            "MERGE_SLASHES"
        );
    }
}
