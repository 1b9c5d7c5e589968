//! Rules of API validation that this project relies on: names, port numbers, protocols, addresses.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use federation_model::PortName;
use federation_model::ids::InvalidId;
use federation_model::spelling::{nearest, suggestion};

use crate::{FieldPath, Finding};

/// Longest RFC 1123 subdomain. Kubernetes does not limit its parts.
const MAX_SUBDOMAIN: usize = 253;

/// An id that must be there.
pub(crate) fn id<T: FromStr<Err = InvalidId>>(
    text: Option<&str>,
    field: FieldPath,
) -> Result<T, Finding> {
    match text {
        None => Err(Finding::new(field, "is missing")),
        Some(text) => text
            .parse()
            .map_err(|error: InvalidId| Finding::new(field, error.to_string())),
    }
}

/// `metadata.name` of a kind whose names may have dots.
pub(crate) fn subdomain(name: &str) -> Result<(), Finding> {
    let invalid = |message: String| Finding::new(FieldPath::of(&["metadata", "name"]), message);
    if name.is_empty() {
        return Err(invalid("is missing".to_owned()));
    }

    if name.len() > MAX_SUBDOMAIN {
        return Err(invalid(format!(
            "has {} bytes, more than {MAX_SUBDOMAIN}",
            name.len()
        )));
    }

    let is_valid_part = |part: &str| {
        let edge =
            |c: Option<char>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        edge(part.chars().next())
            && edge(part.chars().next_back())
            && part.chars().all(|c| c == '-' || edge(Some(c)))
    };

    match name.split('.').find(|part| !is_valid_part(part)) {
        None => Ok(()),
        Some(part) => Err(invalid(format!(
            "{:?} is not a name: use lower-case letters, digits and '-', and begin and end with a letter or digit",
            short(part)
        ))),
    }
}

/// Describes an unknown field, with the name that was probably meant.
pub(crate) fn unknown_field(name: &str, known: &[&str]) -> String {
    let similar = nearest(name, known.iter().copied());
    format!("is an unknown field{}", suggestion(similar))
}

/// The number, protocol and name of a port at `path`.
pub(crate) fn port(
    path: FieldPath,
    number: Option<i32>,
    protocol: Option<&str>,
    name: Option<&str>,
) -> Result<(), Finding> {
    if let Some(number) = number.filter(|number| !(1..=65_535).contains(number)) {
        return Err(Finding::new(
            path.key("port"),
            format!("{number} is not a port number; 1 to 65535 are"),
        ));
    }

    if let Some(other) =
        protocol.filter(|protocol| !matches!(*protocol, "" | "TCP" | "UDP" | "SCTP"))
    {
        let message = format!(
            "{:?} is not a protocol; TCP, UDP and SCTP are",
            short(other)
        );
        return Err(Finding::new(path.key("protocol"), message));
    }

    match name {
        None | Some("") => Ok(()),
        name => id::<PortName>(name, path.key("name")).map(drop),
    }
}

/// An address of an EndpointSlice.
pub(crate) fn address(address_type: &str, text: &str, field: FieldPath) -> Result<(), Finding> {
    let valid = match address_type {
        "IPv4" => text.parse::<Ipv4Addr>().is_ok(),
        "IPv6" => text.parse::<Ipv6Addr>().is_ok(),
        _ => true,
    };

    if valid {
        Ok(())
    } else {
        Err(Finding::new(
            field,
            format!("{:?} is not an {address_type} address", short(text)),
        ))
    }
}

/// The beginning of a text that a user chose.
pub(crate) fn short(text: &str) -> String {
    text.chars().take(64).collect()
}
