//! Forwards queries about other zones to the configured upstream servers. While they fail, expired
//! answers are used (RFC 8767).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use hickory_resolver::config::{
    ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts,
    ServerOrderingStrategy,
};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::{Resolver, TokioResolver};
use moka::sync::Cache;

use super::wire::Sections;

/// Maximum number of cached responses. Each expires by its TTL.
const CACHE_ENTRIES: u64 = 4_096;
/// Attempts per query. Each gets an equal part of the timeout.
const ATTEMPTS: usize = 2;

/// How long an answer can be used while the upstream servers fail.
const MAX_STALE: Duration = Duration::from_secs(86_400);
/// TTL of the records of an expired answer, in seconds (RFC 8767, section 4).
const STALE_TTL_SECONDS: u32 = 30;
/// How long an expired answer is used before the next attempt to resolve its name.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Forwards queries to the upstream servers, preferring the fastest. All of them must serve the
/// same names.
#[derive(Clone)]
pub struct Forwarder {
    resolver: TokioResolver,
    /// The last answer to each question.
    last: Cache<(Name, RecordType), LastAnswer>,
}

#[derive(Clone)]
struct LastAnswer {
    answers: Arc<[Record]>,
    /// Set after a failure.
    retry_at: Option<Instant>,
}

impl std::fmt::Debug for Forwarder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Forwarder")
    }
}

impl Forwarder {
    /// Creates a forwarder that gives up on a query after `timeout`.
    ///
    /// # Errors
    /// If the resolver rejects the configuration.
    pub fn new(upstream: &[SocketAddr], timeout: Duration) -> Result<Self, NetError> {
        let servers = upstream.iter().map(|server| {
            let connections =
                [ConnectionConfig::udp(), ConnectionConfig::tcp()].map(|mut connection| {
                    connection.port = server.port();
                    connection
                });
            // `true`: accept a negative answer without asking the next server.
            NameServerConfig::new(server.ip(), true, connections.into())
        });

        let config = ResolverConfig::from_parts(None, Vec::new(), servers.collect());
        let mut options = ResolverOpts::default();
        options.timeout = timeout / u32::try_from(ATTEMPTS).unwrap_or(1);
        options.attempts = ATTEMPTS - 1; // Retries after the first attempt.
        options.cache_size = CACHE_ENTRIES;
        options.use_hosts_file = ResolveHosts::Never;
        options.preserve_intermediates = true; // Include CNAME records in the answer.

        // Prefers the server with the lowest recent latency.
        options.server_ordering_strategy = ServerOrderingStrategy::QueryStatistics;
        options.num_concurrent_reqs = 1;
        options.try_tcp_on_error = true;

        let resolver = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        let last = Cache::builder()
            .max_capacity(CACHE_ENTRIES)
            .time_to_live(MAX_STALE)
            .build();

        Ok(Self {
            resolver: resolver.with_options(options).build()?,
            last,
        })
    }

    /// Resolves a query. If no upstream server responds, the result is the last answer, or SERVFAIL
    /// if there is none.
    pub async fn resolve(&self, query: &Query) -> (ResponseCode, Sections) {
        let key = (query.name().to_lowercase(), query.query_type());
        let last = self.last.get(&key);
        if let Some(last) = &last
            && last.retry_at.is_some_and(|at| Instant::now() < at)
        {
            return stale(last, query);
        }

        let (code, sections) = self.ask(query).await;
        match (code, last) {
            (ResponseCode::ServFail, Some(last)) => {
                let retry_at = Some(Instant::now() + RETRY_DELAY);
                self.last.insert(
                    key,
                    LastAnswer {
                        retry_at,
                        ..last.clone()
                    },
                );
                return stale(&last, query);
            }
            (ResponseCode::NoError, _) if !sections.answers.is_empty() => {
                let answers = sections.answers.as_slice().into();
                self.last.insert(
                    key,
                    LastAnswer {
                        answers,
                        retry_at: None,
                    },
                );
            }
            // The name exists no longer.
            (ResponseCode::NoError | ResponseCode::NXDomain, Some(_)) => self.last.invalidate(&key),
            _ => {}
        }

        (code, sections)
    }

    async fn ask(&self, query: &Query) -> (ResponseCode, Sections) {
        let mut name = query.name().clone();
        name.set_fqdn(true); // Do not use a search list.

        match self.resolver.lookup(name, query.query_type()).await {
            Ok(response) => {
                let answers = restore_case(response.answers(), query.name());
                let authorities = response.authorities().to_vec();
                let additionals = response.additionals().to_vec();

                (
                    ResponseCode::NoError,
                    Sections {
                        answers,
                        authorities,
                        additionals,
                    },
                )
            }
            Err(NetError::Dns(DnsError::NoRecordsFound(negative))) => {
                let soa = negative.soa.map(|soa| soa.into_record_of_rdata());
                let authorities = soa.into_iter().collect();
                (
                    negative.response_code,
                    Sections {
                        authorities,
                        ..Sections::default()
                    },
                )
            }
            Err(NetError::Dns(DnsError::ResponseCode(code))) => (code, Sections::default()),
            Err(error) => {
                tracing::debug!(%error, "no upstream DNS server responded");
                (ResponseCode::ServFail, Sections::default())
            }
        }
    }
}

fn stale(last: &LastAnswer, query: &Query) -> (ResponseCode, Sections) {
    let mut answers = restore_case(&last.answers, query.name());
    answers
        .iter_mut()
        .for_each(|record| record.ttl = STALE_TTL_SECONDS);

    (
        ResponseCode::NoError,
        Sections {
            answers,
            ..Sections::default()
        },
    )
}

/// Replaces the name in the records by the queried one. A cached answer has the upper and lower
/// case of an earlier query.
fn restore_case(answers: &[Record], queried: &Name) -> Vec<Record> {
    let mut answers = answers.to_vec();
    for record in answers.iter_mut().filter(|record| record.name == *queried) {
        record.name = queried.clone();
    }
    answers
}
