//! The stages and benchmarks, listed here so that `--help` need not build them.

/// The name and summary of each stage.
#[rustfmt::skip]
pub const STAGES: [(&str, &str); 37] = [
    ("check", "The checks of `cargo xtask check`"),
    ("rust", "The tests and doc tests of all crates"),
    ("cuts", "Recovery from simulated power cuts"),
    ("sim", "The simulator, with random deployments, features and faults"),
    ("strace", "Each receipt is sent after the fsync that covers it"),
    ("guests", "Real Pulsar clients in five languages"),
    ("histories", "Random applications on real clients, with faults, under the reference model"),
    ("check-client", "`hulse lens check-client` finds the recorded faults of real clients"),
    ("oracle", "Apache Pulsar and Hulse give the same responses"),
    ("client", "hulse-client under a memory limit, with the Java client and with Apache Pulsar"),
    ("replication", "Geo-replication with Apache Pulsar"),
    ("authorization", "Apache Pulsar allows and denies calls as recorded"),
    ("security", "Real clients over TLS with each authentication method"),
    ("transactions", "Transactions of the Java and Go clients, and Flink's exactly-once sink"),
    ("kills", "The broker is killed repeatedly under load"),
    ("readme", "The tours in the README and the security page"),
    ("lessons", "Every block of the lessons"),
    ("console", "The console in headless Chromium"),
    ("lens", "`hulse record` and `hulse lens` with Apache Pulsar"),
    ("nats", "Storage in NATS JetStream, with either process killed"),
    ("offload", "Tiered storage with MinIO and Apache Pulsar's reader"),
    ("deploy", "The compose file and the Helm chart pass their linters"),
    ("monitoring", "The dashboard's queries and the alerts, in Prometheus"),
    ("recovery", "A cluster's stores are destroyed, filled, moved and restored"),
    ("ecosystem", "Pulsar 5's client and tools, Spring Boot, Flink, functions and connectors"),
    ("etcd", "The crates' etcd tests on etcd 3.5 and 3.6"),
    ("upgrade", "A rolling upgrade from the last release and back"),
    ("takeover", "An Apache Pulsar cluster is taken over in place and handed back"),
    ("cluster", "Clients, moves and faults on real ZooKeeper, etcd and bookies"),
    ("machines", "The manual's three machines, in network namespaces, survive the loss of each"),
    ("counts", "A message takes no more instructions and allocations than recorded"),
    ("churn", "Two hours of short-lived tenants, topics and clients, in which nothing may grow"),
    ("dist", "A broker runs from the tarball and the Debian package"),
    ("containers", "The image and the compose file in Podman, and the chart on a Kubernetes API server"),
    ("platforms", "The kills on the packaged program with glibc 2.28, for x86-64 and ARM"),
    ("fixtures", "The example project of each test fixture passes"),
    ("mutants", "The tests detect injected bugs"),
];

/// The stages of `cargo xtask test` without `--all`, with their options. None starts Apache's servers.
pub const DEFAULT_TIER: [(&str, &[&str]); 7] = [
    ("rust", &["--quick"]),
    ("cuts", &["--count", "50"]),
    ("sim", &["--seeds", "10"]),
    ("guests", &["--only", DEFAULT_CLIENT]),
    ("kills", &["--count", "10"]),
    ("recovery", &["--only", "hulse"]),
    ("takeover", &["--only", "fixtures", "--from", "5.0.1"]),
];

/// The real client of the default tier. The kills need it too.
pub const DEFAULT_CLIENT: &str = "java";

/// The stages that the short tier leaves out.
pub const LONG_ONLY: [&str; 9] = [
    "authorization",
    "ecosystem",
    "etcd",
    "upgrade",
    "containers",
    "platforms",
    "counts",
    "churn",
    "mutants",
];

/// The name and summary of each benchmark.
#[rustfmt::skip]
pub const BENCHMARKS: [(&str, &str); 19] = [
    ("pulsar", "Apache Pulsar and Hulse under the same clients"),
    ("kafka", "Apache Kafka, with and without syncs, and Hulse, each under its own load tool"),
    ("ephemeral", "The start of a throwaway broker beside Apache Pulsar's, and fifty at once"),
    ("compaction", "The time of a compaction beside Apache Pulsar's, and its memory"),
    ("chunks", "CPU time per plain message beside incomplete chunked ones"),
    ("replication", "CPU time beside Apache Pulsar's, the window and an edge's memory"),
    ("transactions", "CPU time and commit latency beside Apache Pulsar's, and loading a topic"),
    ("websocket", "CPU time per message of the WebSocket API beside Apache Pulsar's"),
    ("client", "CPU time per message of hulse-client and three other clients"),
    ("cluster", "Apache's and Hulse's brokers on the same bookies, or whole clusters"),
    ("machines", "How long sends wait when one of three machines is lost, beside NATS JetStream"),
    ("topics", "Thousands of topics: creation, fail-over, repair of their ledgers, and metrics"),
    ("scale", "Metadata traffic, connections and memory per process with 5 and 50 brokers and bookies"),
    ("takeover", "The stop and the memory of a takeover of thousands of topics"),
    ("bookie", "Apache's bookie and Hulse's under the same adds"),
    ("offload", "Memory while offloading, and reading beside a plain download"),
    ("nats", "Publishing through Hulse beside a native JetStream client"),
    ("lens", "The proxy beside a direct connection, and explaining a large recording"),
    ("console", "The console's idle memory and its list of many topics"),
];

/// Whether a list has this name.
pub fn contains(list: &[(&str, &str)], name: &str) -> bool {
    list.iter().any(|(known, _)| *known == name)
}

pub(super) fn stage_help() -> String {
    let default = DEFAULT_TIER.map(|(name, options)| [&[name], options].concat().join(" "));
    format!(
        "Stages:\n{}The default is: {}.\n--all leaves out only: {}.\n",
        rows(&STAGES),
        default.join(", "),
        LONG_ONLY.join(", ")
    )
}

pub(super) fn benchmark_help() -> String {
    format!("Benchmarks:\n{}", rows(&BENCHMARKS))
}

fn rows(list: &[(&str, &str)]) -> String {
    list.iter()
        .map(|(name, summary)| format!("  {name:<15}{summary}\n"))
        .collect()
}
