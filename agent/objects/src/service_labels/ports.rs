//! What the number and the names of a port say about the program behind it.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// The annotation of a Service that tells Prometheus which port to scrape.
pub(super) const PROMETHEUS_PORT: &str = "prometheus.io/port";

/// The default ports of data stores and brokers. Ports that stateless applications often use too,
/// such as 7000, 8500, 9000 and 9090, are left out.
const DATA_STORE_PORTS: &[i32] = &[
    1433, // SQL Server
    1521, // Oracle
    1883, 8883, // MQTT
    2049, // NFS
    2181, // ZooKeeper
    2379, 2380, // etcd
    3306, 33060, 6033, // MySQL and ProxySQL
    4150, // NSQ
    4222, // NATS
    5432, 5433, 6432, // PostgreSQL, YugabyteDB and PgBouncer
    5671, 5672, 15672, // AMQP and RabbitMQ
    5701,  // Hazelcast
    5984,  // CouchDB
    6333, 6334, // Qdrant
    6379, 6380, 26379, // Redis and Sentinel
    6650, 6651, // Pulsar
    7474, 7687, // Neo4j
    7700, // Meilisearch
    8123, // ClickHouse
    8529, // ArangoDB
    8983, // Solr
    9042, // Cassandra
    9092, 9093, 9094, // Kafka
    9200, 9300,  // Elasticsearch and OpenSearch
    11210, // Couchbase
    11211, // Memcached
    11300, // Beanstalkd
    19530, // Milvus
    26257, // CockroachDB
    27017, 27018, 27019, // MongoDB
    28015, // RethinkDB
    61613, 61616, // STOMP and ActiveMQ
];

#[rustfmt::skip]
const DATA_STORE_WORDS: &[&str] = &[
    "activemq", "amqp", "amqps", "bolt", "broker", "cassandra", "clickhouse", "cockroach",
    "cockroachdb", "couchbase", "couchdb", "cql", "database", "db", "elasticsearch", "etcd",
    "hazelcast", "influxdb", "kafka", "mariadb", "memcache", "memcached", "minio", "mongo",
    "mongod", "mongodb", "mongos", "mqtt", "mqtts", "mssql", "mysql", "mysqlx", "nats", "neo4j",
    "nfs", "opensearch", "openwire", "oracle", "pg", "pgbouncer", "pgsql", "postgres",
    "postgresql", "psql", "pulsar", "rabbitmq", "redis", "rediss", "s3", "sentinel", "solr", "sql",
    "sqlserver", "stomp", "tds", "valkey", "zookeeper",
];

const METRICS_WORDS: &[&str] = &["exporter", "metric", "monitoring", "prom", "prometheus"];

/// A port with one of these names serves clients, also if Prometheus scrapes it.
const APPLICATION_WORDS: &[&str] = &["api", "grpc", "http", "http2", "https", "web"];

/// Whether data stores or brokers usually listen on this port number.
pub fn is_data_store_number(port: i32) -> bool {
    DATA_STORE_PORTS.contains(&port)
}

pub(super) fn is_data_store_port(port: &ServicePort) -> bool {
    let target_name = match &port.target_port {
        Some(IntOrString::String(name)) => Some(name),
        Some(IntOrString::Int(_)) | None => None,
    };
    let names = port
        .name
        .iter()
        .chain(&port.app_protocol)
        .chain(target_name);

    numbers(port).any(is_data_store_number)
        || names.into_iter().any(|it| has_word(it, DATA_STORE_WORDS))
}

/// The ports that only serve metrics. They never fail over, because a scraper would record the
/// metrics of another cluster under a local name.
pub fn metrics_ports(service: &Service) -> BTreeSet<NonZeroU16> {
    let ports = service.spec.as_ref().and_then(|spec| spec.ports.as_deref());
    let ports = ports.unwrap_or_default();

    let annotations = service.metadata.annotations.as_ref();
    let scraped = annotations.and_then(|it| it.get(PROMETHEUS_PORT)?.trim().parse::<i32>().ok());

    let mut found = BTreeSet::new();
    for port in ports {
        let name = port.name.as_deref().unwrap_or_default();
        let is_named = name.contains("metrics") || has_word(name, METRICS_WORDS);
        let is_scraped = numbers(port).any(|number| Some(number) == scraped);
        let serves_clients = ports.len() == 1 || has_word(name, APPLICATION_WORDS);

        if is_named || (is_scraped && !serves_clients) {
            found.extend(u16::try_from(port.port).ok().and_then(NonZeroU16::new));
        }
    }
    found
}

/// The number of the port, and the number of its target.
fn numbers(port: &ServicePort) -> impl Iterator<Item = i32> {
    let target = match port.target_port {
        Some(IntOrString::Int(number)) => Some(number),
        Some(IntOrString::String(_)) | None => None,
    };
    [port.port].into_iter().chain(target)
}

/// Whether a name such as `tcp-redis` contains one of the words.
fn has_word(name: &str, words: &[&str]) -> bool {
    let mut parts = name.split(|it: char| !it.is_ascii_alphanumeric());
    parts.any(|part| words.iter().any(|word| part.eq_ignore_ascii_case(word)))
}
