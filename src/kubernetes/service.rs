//! What a Compose service says of its replicas, ports, image and namespaces, for all that convert one. Pure.

use muster_compose::project::Service;

/// Images of databases. Only one replica writes to their data, and needs the same volume after a restart.
const DATABASES: &[&str] = &[
    "cassandra",
    "clickhouse",
    "clickhouse-server",
    "cockroach",
    "consul",
    "couchdb",
    "crate",
    "elasticsearch",
    "etcd",
    "influxdb",
    "kafka",
    "keydb",
    "loki",
    "mariadb",
    "meilisearch",
    "milvus",
    "minio",
    "mongo",
    "mongodb",
    "mssql",
    "mysql",
    "mysql-server",
    "nats",
    "neo4j",
    "opensearch",
    "percona",
    "pgvecto-rs",
    "pgvector",
    "postgis",
    "postgres",
    "postgresql",
    "prometheus",
    "qdrant",
    "questdb",
    "rabbitmq",
    "redis",
    "redis-stack",
    "redis-stack-server",
    "rethinkdb",
    "scylla",
    "server",
    "surrealdb",
    "timescaledb",
    "timescaledb-ha",
    "typesense",
    "valkey",
    "vault",
    "victoria-metrics",
    "weaviate",
    "zookeeper",
];

/// How many replicas a service has.
pub(super) fn replicas(service: &Service) -> u32 {
    let deploy = service.deploy.as_ref().and_then(|deploy| deploy.replicas);
    // The API's number has 31 bits.
    deploy.or(service.scale).unwrap_or(1).min(i32::MAX as u32)
}

/// Returns true if several pods can run at the same time.
pub(super) fn has_multiple_pods(service: &Service) -> bool {
    is_global(service) || replicas(service) > 1
}

/// Whether a pod of it runs on every node.
pub(super) fn is_global(service: &Service) -> bool {
    service.deploy.as_ref().is_some_and(|deploy| deploy.mode.as_deref() == Some("global"))
}

/// Whether the image is a database's.
pub(super) fn is_database(service: &Service) -> bool {
    let image = service.image.as_deref().unwrap_or_default();
    let path = image.split(['@']).next().unwrap_or(image);
    let name = path.rsplit('/').next().unwrap_or(path);
    let name = name.split(':').next().unwrap_or(name).to_ascii_lowercase();
    // The image of SQL Server is `mssql/server`.
    DATABASES.contains(&name.as_str()) && (name != "server" || path.contains("mssql"))
}

/// The service whose namespace this one shares, as with `network_mode: service:db`.
pub(super) fn namespace_owner(service: &Service) -> Option<&str> {
    [&service.network_mode, &service.ipc, &service.pid]
        .into_iter()
        .find_map(|mode| mode.as_deref()?.strip_prefix("service:"))
}

/// The protocol in the API. `None` stands for TCP.
pub(super) fn protocol(text: Option<&str>) -> Option<String> {
    match text.unwrap_or("tcp").to_ascii_lowercase().as_str() {
        "udp" => Some("UDP".to_owned()),
        "sctp" => Some("SCTP".to_owned()),
        _ => None,
    }
}

/// The ports of `expose`, such as `3000` or `3000-3002/udp`.
pub(super) fn exposed(text: &str) -> Vec<(u16, Option<String>)> {
    let (ports, kind) = text.split_once('/').unwrap_or((text, "tcp"));
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) if 0 < first && first <= last => {
            (first..=last).map(|port| (port, protocol(Some(kind)))).collect()
        }
        _ => Vec::new(),
    }
}
