//! Compares the results of a request with what its case expects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use federation_testkit::eventually;
use serde_json::Value;

use super::case::{Request, text, texts};
use super::client::Client;
use super::cluster::Cluster;

/// Limits the wait for a response, and for mirrored requests.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of requests to see all expected pods and statuses. A share of 10 % is missed once
/// in a billion runs.
const MAX_REQUESTS: usize = 200;
/// The default number of requests for [`Request::sticky`].
const STICKY_REQUESTS: usize = 8;
/// The status of a connection without a response.
const CLOSED: &str = "closed";

pub async fn check(cluster: &Cluster, resources: &[Value], request: &Request) -> Result<()> {
    let client = Client::new(cluster, resources, request)?;
    let expected: BTreeSet<String> = match &request.status {
        Some(statuses) => texts(statuses).into_iter().collect(),
        None => BTreeSet::from([if request.closed { CLOSED } else { "200" }.to_owned()]),
    };
    let count = request
        .count
        .unwrap_or(if request.sticky { STICKY_REQUESTS } else { 1 });
    let first_record = cluster.log.lock().unwrap().len();
    let mut statuses = BTreeSet::<String>::new();
    let mut pods = BTreeSet::<String>::new();
    for sent in 1..=count.max(MAX_REQUESTS) {
        match tokio::time::timeout(TIMEOUT, client.send())
            .await
            .context("no response")?
        {
            Err(error) => {
                ensure!(
                    expected.contains(CLOSED),
                    "the connection is closed: {error:#}"
                );
                statuses.insert(CLOSED.to_owned());
            }
            Ok(answer) => {
                let status = answer.status.to_string();
                let response = answer.to_json();
                let seen = answer
                    .record
                    .map(|record| cluster.log.lock().unwrap()[record].clone());

                let pod = seen.as_ref().map(|seen| text(&seen["pod"]));
                let origin = pod
                    .clone()
                    .unwrap_or_else(|| format!("Envoy, {}", response["body"]));
                ensure!(
                    expected.contains(&status),
                    "status {status} ({origin}), expected {expected:?}"
                );

                if let Some(allowed) = &request.pods {
                    let is_allowed = pod.as_ref().is_none_or(|pod| allowed.contains(pod));
                    ensure!(is_allowed, "{origin} responds, expected {allowed:?}");
                }

                check_patterns("response", &request.response, &response)?;
                if !request.seen.is_empty() {
                    check_patterns("seen", &request.seen, &seen.context("no server responds")?)?;
                }

                statuses.insert(status);
                pods.extend(pod);
            }
        }

        if sent >= count
            && statuses == expected
            && request.pods.as_ref().is_none_or(|all| *all == pods)
        {
            break;
        }
    }
    ensure!(statuses == expected, "only the statuses {statuses:?} occur");
    ensure!(
        request.pods.as_ref().is_none_or(|all| *all == pods),
        "only {pods:?} respond"
    );
    ensure!(
        !request.sticky || pods.len() == 1,
        "{pods:?} respond, expected one"
    );

    let received = |pod: &str| {
        let log = cluster.log.lock().unwrap();
        log.iter()
            .skip(first_record)
            .filter(|seen| seen["pod"] == pod && seen["path"] == client.path.as_str())
            .count()
    };
    let have_arrived = async || {
        request
            .received
            .iter()
            .all(|(pod, count)| received(pod.as_str()) >= *count)
    };
    let _reported_below = eventually(TIMEOUT, have_arrived).await;
    for (pod, count) in &request.received {
        let actual = received(pod.as_str());
        ensure!(
            actual == *count,
            "{pod} received {actual} requests, expected {count}"
        );
    }
    Ok(())
}

fn check_patterns(name: &str, patterns: &BTreeMap<String, Value>, actual: &Value) -> Result<()> {
    for (key, pattern) in patterns {
        let value = actual
            .get(key)
            .with_context(|| format!("{name} has no key {key}"))?;
        ensure!(
            is_match(pattern, value),
            "{name}.{key} is {value}, expected {pattern}"
        );
    }

    Ok(())
}

fn is_match(pattern: &Value, actual: &Value) -> bool {
    match pattern {
        Value::Null => actual.is_null(),
        Value::Object(patterns) => patterns.iter().all(|(key, pattern)| match key.as_str() {
            "not" => !is_match(pattern, actual),
            "contains" => {
                !actual.is_null()
                    && texts(pattern)
                        .iter()
                        .all(|part| text(actual).contains(part.as_str()))
            }
            header => is_match(pattern, &actual[header.to_lowercase()]),
        }),
        scalar => !actual.is_null() && text(scalar) == text(actual),
    }
}
