//! HTTP filters that only some rules configure.

use std::collections::BTreeMap;

use agent_envoy_api::envoy::extensions::filters::common::fault::v3::FaultDelay;
use agent_envoy_api::envoy::extensions::filters::common::fault::v3::fault_delay::FaultDelaySecifier;
use agent_envoy_api::envoy::extensions::filters::http::cors::v3::{Cors as CorsFilter, CorsPolicy};
use agent_envoy_api::envoy::extensions::filters::http::fault::v3::fault_abort::ErrorType;
use agent_envoy_api::envoy::extensions::filters::http::fault::v3::{FaultAbort, HttpFault};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use agent_envoy_api::envoy::r#type::v3::FractionalPercent;
use agent_envoy_api::envoy::r#type::v3::fractional_percent::DenominatorType;
use agent_policy::{Abort, Cors, Fault, Share};
use prost_types::Any;

use super::matching::text;
use crate::common::messages::{any, duration};
use crate::http::http_filter;

const CORS: &str = "envoy.filters.http.cors";
const FAULT: &str = "envoy.filters.http.fault";

/// The filters. They do nothing unless a rule configures them.
pub(crate) fn filters() -> [HttpFilter; 2] {
    [
        http_filter(CORS, &CorsFilter {}),
        http_filter(FAULT, &HttpFault::default()),
    ]
}

/// The same where no later filter selects another route. Envoy then creates them only for the
/// requests whose route configures them.
pub(crate) fn filters_by_route() -> [HttpFilter; 2] {
    filters().map(|filter| HttpFilter {
        disabled: true,
        ..filter
    })
}

/// What a rule configures.
pub(super) fn settings(fault: &Fault, cors: Option<&Cors>) -> BTreeMap<String, Any> {
    let fault = if *fault == Fault::default() {
        None
    } else {
        Some((FAULT.to_owned(), any(&faults(fault))))
    };
    let cors = cors.map(|cors| (CORS.to_owned(), any(&policy(cors))));
    fault.into_iter().chain(cors).collect()
}

pub(crate) fn fraction(share: Share) -> FractionalPercent {
    FractionalPercent {
        numerator: share.millionths,
        denominator: DenominatorType::Million.into(),
    }
}

fn faults(fault: &Fault) -> HttpFault {
    let delay = fault.delay.as_ref().map(|delay| FaultDelay {
        fault_delay_secifier: Some(FaultDelaySecifier::FixedDelay(duration(delay.time))),
        percentage: Some(fraction(delay.share)),
    });

    let abort = fault.abort.as_ref().map(
        |Abort {
             share,
             status,
             is_grpc,
         }| FaultAbort {
            error_type: Some(if *is_grpc {
                ErrorType::GrpcStatus(*status)
            } else {
                ErrorType::HttpStatus(*status)
            }),
            percentage: Some(fraction(*share)),
        },
    );

    HttpFault { delay, abort }
}

/// If `*` is the only method or header, Envoy answers with the requested ones. With cookies,
/// browsers would read `*` as a name.
fn policy(cors: &Cors) -> CorsPolicy {
    CorsPolicy {
        allow_origin_string_match: cors.origins.iter().map(text).collect(),
        allow_methods: cors.methods.join(","),
        allow_headers: cors.headers.join(","),
        expose_headers: cors.expose.join(","),
        max_age: cors
            .max_age
            .map(|age| age.as_secs().to_string())
            .unwrap_or_default(),
        allow_credentials: Some(cors.credentials),
        forward_not_matching_preflights: Some(cors.forwards_others),
    }
}
