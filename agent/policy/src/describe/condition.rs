//! Conditions on clients and requests.

use std::fmt;

use super::quoted;
use crate::{Clients, HttpMatch, Path, Text, ValueMatch};

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::In(namespaces) = self else {
            return f.write_str("all clients");
        };
        let names: Vec<&str> = namespaces
            .iter()
            .map(|namespace| namespace.as_str())
            .collect();
        write!(f, "clients in {}", names.join(", "))
    }
}

impl fmt::Display for HttpMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let conditions: Vec<String> = split(self)
            .into_iter()
            .map(|(description, _)| description)
            .collect();

        if conditions.is_empty() {
            f.write_str("all requests")
        } else {
            f.write_str(&conditions.join(", "))
        }
    }
}

/// The single conditions with their descriptions.
pub(super) fn split(matching: &HttpMatch) -> Vec<(String, HttpMatch)> {
    let HttpMatch {
        path,
        ignore_path_case,
        scheme,
        method,
        authority,
        headers,
        query,
        port,
        client_namespace,
        client_labels,
    } = matching;

    let any = HttpMatch::default;
    let mut all = Vec::new();

    if let Some(namespace) = client_namespace {
        let condition = HttpMatch {
            client_namespace: Some(namespace.clone()),
            ..any()
        };
        all.push((format!("client in {namespace}"), condition));
    }

    for (name, value) in client_labels {
        let condition = HttpMatch {
            client_labels: [(name.clone(), value.clone())].into(),
            ..any()
        };
        all.push((format!("client with label {name}={value}"), condition));
    }

    if let Some(port) = port {
        all.push((
            format!("port is {port}"),
            HttpMatch {
                port: Some(*port),
                ..any()
            },
        ));
    }

    if let Some(text) = method {
        all.push((
            format!("method {}", is(text)),
            HttpMatch {
                method: Some(text.clone()),
                ..any()
            },
        ));
    }

    if let Some(path) = path
        .as_ref()
        .filter(|path| **path != Path::Segments(String::new()))
    {
        let case = if *ignore_path_case {
            " in upper or lower case"
        } else {
            ""
        };

        let condition = HttpMatch {
            path: Some(path.clone()),
            ignore_path_case: *ignore_path_case,
            ..any()
        };
        all.push((format!("path {}{case}", describe_path(path)), condition));
    }

    if let Some(text) = scheme {
        all.push((
            format!("scheme {}", is(text)),
            HttpMatch {
                scheme: Some(text.clone()),
                ..any()
            },
        ));
    }

    if let Some(text) = authority {
        all.push((
            format!("host {}", is(text)),
            HttpMatch {
                authority: Some(text.clone()),
                ..any()
            },
        ));
    }

    for (name, value) in headers {
        let condition = HttpMatch {
            headers: vec![(name.clone(), value.clone())],
            ..any()
        };
        all.push((describe_header(name, value), condition));
    }

    for (name, text) in query {
        let value = text.as_ref().map_or_else(|| "exists".to_owned(), is);
        let condition = HttpMatch {
            query: vec![(name.clone(), text.clone())],
            ..any()
        };
        all.push((
            format!("query parameter {} {value}", quoted(name)),
            condition,
        ));
    }

    all
}

fn describe_path(path: &Path) -> String {
    match path {
        Path::Text(text) => is(text),
        Path::Segments(prefix) => format!("is {0} or starts with {0}/", quoted(prefix)),
    }
}

fn describe_header(name: &str, value: &ValueMatch) -> String {
    match value {
        ValueMatch::Present => format!("header {name} exists"),
        ValueMatch::Absent => format!("no header {name}"),
        ValueMatch::Is(text) => format!("header {name} {}", is(text)),
        ValueMatch::IsNot(text) => format!("no header {name} that {}", is(text)),
    }
}

fn is(text: &Text) -> String {
    match text {
        Text::Exact(exact) => format!("is {}", quoted(exact)),
        Text::Prefix(prefix) => format!("starts with {}", quoted(prefix)),
        Text::Regex(pattern) => format!("matches {}", quoted(pattern.as_str())),
    }
}
