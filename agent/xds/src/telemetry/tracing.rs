//! Spans for requests, over OTLP or Zipkin's API.

use agent_envoy_api::envoy::config::trace::v3::tracing::Http;
use agent_envoy_api::envoy::config::trace::v3::zipkin_config::{
    CollectorEndpointVersion, TraceContextOption,
};
use agent_envoy_api::envoy::config::trace::v3::{OpenTelemetryConfig, ZipkinConfig};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager as hcm;
use agent_envoy_api::envoy::extensions::tracers::opentelemetry::samplers::v3::{
    ParentBasedSamplerConfig, TraceIdRatioBasedSamplerConfig,
};
use agent_envoy_api::envoy::r#type::tracing::v3::{CustomTag, custom_tag};
use agent_envoy_api::envoy::r#type::v3::Percent;
use agent_policy::telemetry::{Collector, CollectorProtocol, SpanTag, Tracing};
use agent_policy::{ClusterDomain, Share};

use super::{Settings, collector};
use crate::common::messages::{any, extension};
use crate::http::rules::fraction;

pub(super) fn config(
    tracing: &Tracing,
    settings: &Settings,
    cluster_domain: &ClusterDomain,
) -> hcm::Tracing {
    let standard = settings.tags().filter(|(_, value)| !value.is_empty());
    let standard =
        standard.map(|(name, value)| (name.to_owned(), SpanTag::Literal(value.to_owned())));

    // Envoy drops an OpenTelemetry span that its own sampling did not select, even if the parent is
    // sampled. So the tracer decides alone.
    let (sampling, provider) = match tracing.collector.protocol {
        CollectorProtocol::Zipkin => (tracing.sampling, zipkin(&tracing.collector, cluster_domain)),
        CollectorProtocol::OtlpGrpc | CollectorProtocol::OtlpHttp => {
            (Share::ALL, otlp(tracing, settings, cluster_domain))
        }
    };

    hcm::Tracing {
        random_sampling: Some(Percent {
            value: f64::from(sampling.millionths) / 10_000.0,
        }),
        custom_tags: standard.chain(tracing.tags.clone()).map(tag).collect(),
        provider: Some(provider),
    }
}

fn zipkin(to: &Collector, cluster_domain: &ClusterDomain) -> Http {
    let config = ZipkinConfig {
        collector_service: collector::services(to, "/api/v2/spans", cluster_domain).1,
        collector_endpoint_version: CollectorEndpointVersion::HttpJson.into(),
        trace_id_128bit: true,
        // The client and the server have a span each, as in OpenTelemetry.
        shared_span_context: Some(false),
        trace_context_option: TraceContextOption::UseB3WithW3cPropagation.into(),
    };

    Http {
        name: "envoy.tracers.zipkin".to_owned(),
        typed_config: Some(any(&config)),
    }
}

fn otlp(tracing: &Tracing, settings: &Settings, cluster_domain: &ClusterDomain) -> Http {
    let ratio = TraceIdRatioBasedSamplerConfig {
        sampling_percentage: Some(fraction(tracing.sampling)),
    };
    let wrapped_sampler = Some(extension(
        "envoy.tracers.opentelemetry.samplers.trace_id_ratio_based",
        &ratio,
    ));

    let sampler = extension(
        "envoy.tracers.opentelemetry.samplers.parent_based",
        &ParentBasedSamplerConfig { wrapped_sampler },
    );
    let (grpc_service, http_service) =
        collector::services(&tracing.collector, "/v1/traces", cluster_domain);

    let config = OpenTelemetryConfig {
        grpc_service,
        http_service,
        service_name: settings.service_name(),
        sampler: Some(sampler),
    };

    Http {
        name: "envoy.tracers.opentelemetry".to_owned(),
        typed_config: Some(any(&config)),
    }
}

fn tag((tag, value): (String, SpanTag)) -> CustomTag {
    let value = match value {
        SpanTag::Literal(value) => custom_tag::Type::Literal(custom_tag::Literal { value }),
        SpanTag::Environment(name, default_value) => {
            custom_tag::Type::Environment(custom_tag::Environment {
                name,
                default_value,
            })
        }
        SpanTag::Header(name, default_value) => {
            custom_tag::Type::RequestHeader(custom_tag::Header {
                name,
                default_value,
            })
        }
    };

    CustomTag {
        tag,
        r#type: Some(value),
    }
}
