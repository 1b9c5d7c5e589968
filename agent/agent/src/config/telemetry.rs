//! The table `[sidecars.telemetry]`: where metrics, access logs and traces go.

use std::collections::BTreeMap;

use agent_policy::telemetry::{
    Collector, CollectorProtocol, DefaultProviders, LogFormat, PROMETHEUS, Provider, Providers,
};
use serde::Deserialize;

use super::problems::Problems;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawTelemetry {
    /// Providers by their name in Telemetry resources, beside the built-in `prometheus`, `envoy`
    /// and `envoy-json`.
    #[serde(default)]
    providers: BTreeMap<String, RawProvider>,
    /// The providers that apply unless a Telemetry names others.
    #[serde(default)]
    default_providers: DefaultProviders,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawProvider {
    /// `otlp-grpc` or `otlp-http` for access logs and traces, `zipkin` for traces, `stdout` for
    /// access logs.
    protocol: RawProviderProtocol,
    /// `namespace/name:port` of the collector's Service. Not for `stdout`.
    service: Option<String>,
    /// The line of an access log entry, with Envoy's command operators.
    text: Option<String>,
    /// The fields of an entry instead. Default: those of `envoy-json`.
    fields: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum RawProviderProtocol {
    Stdout,
    OtlpGrpc,
    OtlpHttp,
    Zipkin,
}

pub(super) fn parse(raw: RawTelemetry, problems: &mut Problems) -> Providers {
    let mut providers = Providers {
        defaults: raw.default_providers,
        ..Providers::default()
    };

    for (name, provider) in raw.providers {
        let key = format!("sidecars.telemetry.providers.{name}");
        providers.by_name.extend(
            provider
                .parse(&key, problems)
                .map(|provider| (name, provider)),
        );
    }

    let DefaultProviders {
        metrics,
        access_logging,
        tracing,
    } = &providers.defaults;

    let key = |kind| format!("sidecars.telemetry.default_providers.{kind}");
    let mut check = |kind, names: &[String], exists: &dyn Fn(&str) -> bool| {
        for name in names.iter().filter(|name| !exists(name)) {
            problems.add(
                &key(kind),
                format!("{name:?} is not a provider of this kind; define it in sidecars.telemetry.providers"),
            );
        }
    };

    check("metrics", metrics, &|name| name == PROMETHEUS);
    check("access_logging", access_logging, &|name| {
        providers.for_logs(name).is_some()
    });
    check("tracing", tracing, &|name| {
        providers.for_traces(name).is_some()
    });

    if tracing.len() > 1 {
        problems.add(&key("tracing"), "has more than one provider");
    }

    providers
}

impl RawProvider {
    fn parse(self, key: &str, problems: &mut Problems) -> Option<Provider> {
        let format = match (self.protocol, self.text, self.fields) {
            (RawProviderProtocol::Zipkin, Some(_), _)
            | (RawProviderProtocol::Zipkin, _, Some(_)) => {
                Err("has a log format, but zipkin takes only traces")
            }
            (_, Some(_), Some(_)) => Err("has both text and fields"),
            (_, None, fields) => Ok(LogFormat::Fields(fields.unwrap_or_default())),
            (_, text, None) => Ok(LogFormat::Text(text)),
        };

        let service = self
            .service
            .map(|service| problems.parse(&format!("{key}.service"), &service));

        let provider = match (self.protocol, service) {
            (RawProviderProtocol::Stdout, None) => format.map(Provider::Stdout),
            (RawProviderProtocol::Stdout, Some(_)) => {
                Err("has a service, which stdout does not use")
            }
            (_, None) => Err("needs a service, such as observability/collector:4317"),
            (RawProviderProtocol::Zipkin, Some(service)) => {
                format.and(Ok(Provider::Zipkin(service?)))
            }
            (protocol, Some(service)) => {
                let is_grpc = matches!(protocol, RawProviderProtocol::OtlpGrpc);
                let protocol = if is_grpc {
                    CollectorProtocol::OtlpGrpc
                } else {
                    CollectorProtocol::OtlpHttp
                };

                let collector = Collector {
                    service: service?,
                    protocol,
                };
                format.map(|format| Provider::Otlp(collector, format))
            }
        };

        provider.map_err(|message| problems.add(key, message)).ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn problems(table: Value) -> String {
        let mut problems = Problems::default();
        parse(serde_json::from_value(table).unwrap(), &mut problems);
        format!("{problems:?}")
    }

    #[test]
    fn invalid_providers_are_named_with_their_cause() {
        let provider = |provider| json!({ "providers": { "a": provider } });
        for (table, expected) in [
            (provider(json!({ "protocol": "zipkin" })), "needs a service"),
            (
                provider(json!({ "protocol": "stdout", "service": "a/b:1" })),
                "stdout does not use",
            ),
            (
                provider(json!({ "protocol": "stdout", "text": "", "fields": {} })),
                "both text and fields",
            ),
            (
                provider(json!({ "protocol": "zipkin", "service": "a/b:1", "text": "" })),
                "takes only traces",
            ),
            (
                provider(json!({ "protocol": "otlp-grpc", "service": "b:1" })),
                "providers.a.service",
            ),
            (
                json!({ "default_providers": { "tracing": ["envoy"] } }),
                "is not a provider of this kind",
            ),
        ] {
            assert!(problems(table.clone()).contains(expected), "{table}");
        }

        let valid = json!({ "providers": { "a": { "protocol": "otlp-http", "service": "a/b:1" } }, "default_providers": { "tracing": ["a"] } });
        assert_eq!(problems(valid), format!("{:?}", Problems::default()));
    }
}
