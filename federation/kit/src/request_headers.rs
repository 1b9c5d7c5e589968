//! Parses the HTTP headers that a server reads before it has authenticated the client.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{AUTHORIZATION, COOKIE, HOST};
use http::{HeaderMap, Uri};
use serde::Deserialize;

#[derive(Deserialize)]
struct Claims {
    exp: u64,
}

/// The token in `authorization`, or in `plain_header`, which needs no scheme. `None` unless there
/// is exactly one token of visible ASCII characters.
pub fn bearer_token<'a>(headers: &'a HeaderMap, plain_header: &str) -> Option<&'a str> {
    let mut values = headers
        .get_all(AUTHORIZATION)
        .iter()
        .chain(headers.get_all(plain_header));
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }

    let token = match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token,
        None if headers.contains_key(plain_header) => value,
        _ => return None,
    };
    let is_well_formed = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    is_well_formed.then_some(token)
}

/// The claim `exp` of a JWT (RFC 7519), in seconds since 1970. The signature is not verified.
pub fn unverified_expiry(token: &str) -> Option<u64> {
    let payload = token.split('.').nth(1)?;
    let payload = URL_SAFE_NO_PAD.decode(payload.trim_end_matches('=')).ok()?;
    let Claims { exp } = serde_json::from_slice(&payload).ok()?;
    Some(exp)
}

/// The value of the first cookie with this name.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers
        .get_all(COOKIE)
        .into_iter()
        .filter_map(|cookies| cookies.to_str().ok());
    let mut pairs = cookies
        .flat_map(|cookies| cookies.split(';'))
        .filter_map(|pair| pair.trim().split_once('='));

    pairs
        .find(|(found, _)| *found == name)
        .map(|(_, value)| value)
}

/// Whether `host` is `localhost` or a loopback address.
pub fn has_loopback_host(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let uri = host.and_then(|host| Uri::try_from(host).ok());
    let Some(host) = uri.as_ref().and_then(Uri::host) else {
        return false;
    };

    let address = host
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}
