//! Sends messages between `hulse-client` and the Java client, in both directions.
//!
//! The expected result is what Java reads of Java's messages: value, key, ordering key, properties,
//! event time, partition and batch index.

use crate::support::admin::call_v2;
use crate::support::java::Program;
use crate::support::programs;
use crate::support::pulsar::Endpoints;
use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::time::UNIX_EPOCH;
use xtask::workspace::Workspace;

/// Partitions (0 for none), messages, their size, and the producer's options.
type Case = (u32, u32, u32, &'static str);

/// Java does not compress less than 4 KiB, and the broker's limit for one message is 5 MiB.
const CASES: [Case; 40] = [
    (0, 4, 5000, "plain"),
    (0, 2, 0, "plain"),
    (0, 4, 5000, "lz4"),
    (0, 4, 5000, "zlib"),
    (0, 4, 5000, "zstd"),
    (0, 4, 5000, "snappy"),
    (0, 8, 1000, "batch"),
    (0, 8, 1000, "batch lz4"),
    (0, 8, 1000, "batch zlib"),
    (0, 8, 1000, "batch zstd"),
    (0, 8, 1000, "batch snappy"),
    (0, 8, 1000, "batch-by-key"),
    (3, 40, 10, "plain"),
    (3, 40, 10, "batch murmur3"),
    (0, 1, 6 << 20, "chunks"),
    (0, 1, 6 << 20, "chunks lz4 encrypted"),
    (0, 4, 5000, "encrypted"),
    (0, 8, 1000, "batch encrypted"),
    (0, 8, 1000, "batch zstd encrypted"),
    (0, 4, 5000, "p256"),
    (0, 8, 1000, "batch p521"),
    (3, 40, 10, "binary-key"),
    (3, 8, 10, "batch binary-key murmur3"),
    (0, 4, 0, "dynamic"),
    (0, 4, 0, "string"),
    (0, 4, 0, "json"),
    (0, 4, 0, "avro batch"),
    (0, 4, 0, "protobuf"),
    (0, 4, 0, "json-derived"),
    (0, 4, 0, "bool"),
    (0, 4, 0, "int8"),
    (0, 4, 0, "int16"),
    (0, 4, 0, "int32"),
    (0, 4, 0, "int64"),
    (0, 4, 0, "float"),
    (0, 4, 0, "double"),
    (0, 4, 0, "inline"),
    (3, 3, 0, "separated"),
    (0, 4, 0, "inline-bytes batch"),
    (0, 8, 0, "separated batch"),
];

struct Pair<'a> {
    broker: &'a Endpoints,
    namespace: String,
    java: Program,
    rust: Program,
}

/// Runs every case on each named broker.
pub fn run(workspace: &Workspace, brokers: &[(&str, &Endpoints)]) -> Result<()> {
    /// On a broker that has broken down, each further case would wait for its timeout.
    const FAILURES_MAX: usize = 5;
    let java = programs::java(workspace, false)?;
    let rust = programs::hulse_client(workspace)?;
    let mut failures = Vec::new();
    for (name, broker) in brokers {
        let namespace = format!("public/exchange-{}", UNIX_EPOCH.elapsed()?.as_millis());
        let retention = json!({"retentionTimeInMinutes": 60, "retentionSizeInMB": -1});
        let policies = json!({ "retention_policies": retention }).to_string();
        call_v2(broker, "PUT", &format!("namespaces/{namespace}"), &policies)?;
        let mut pair = Pair {
            broker,
            namespace,
            java: java.start(workspace, broker)?,
            rust: rust.start(workspace, broker)?,
        };
        let mut record = |case: &str, result: Result<()>| {
            match result {
                Ok(()) => println!("{name}: {case}"),
                Err(error) => failures.push(format!("{name}: {case}: {error:#}")),
            }
            ensure!(
                failures.len() < FAILURES_MAX,
                "the other cases were not tried\n{}",
                failures.join("\n")
            );
            Ok(())
        };
        for (number, case) in CASES.into_iter().enumerate() {
            let (partitions, _, size, options) = case;
            let description = format!("{options}, {size} bytes, {partitions} partitions");
            record(&description, pair.exchange(number, case))?;
        }
        for how in ["nack", "retry"] {
            record(&format!("dead letter after {how}"), pair.dead_letter(how))?;
        }
    }
    ensure!(failures.is_empty(), "\n{}", failures.join("\n"));
    Ok(())
}

impl Pair<'_> {
    fn exchange(&mut self, number: usize, (partitions, count, size, options): Case) -> Result<()> {
        let topics = ["java", "rust"].map(|sender| format!("{}/{number}-{sender}", self.namespace));
        for (topic, sender) in topics.iter().zip([&mut self.java, &mut self.rust]) {
            if partitions > 0 {
                let path = format!("persistent/{topic}/partitions");
                call_v2(self.broker, "PUT", &path, &partitions.to_string())?;
            }
            sender.request(&format!(
                "send persistent://{topic} {count} {size} {options}"
            ))?;
        }
        let reads = topics.map(|topic| format!("read persistent://{topic} {count} {options}"));
        self.compare(&reads, |description| description)
    }

    /// Each client rejects the same message, on a subscription of its own.
    fn dead_letter(&mut self, how: &str) -> Result<()> {
        let topic = format!("persistent://{}/{how}", self.namespace);
        self.java.request(&format!("send {topic} 1 10 plain"))?;
        self.java
            .request(&format!("reject {topic} by-java {how}"))?;
        self.rust
            .request(&format!("reject {topic} by-rust {how}"))?;
        let reads = ["java", "rust"].map(|by| format!("read {topic}-by-{by}-DLQ 1 plain"));
        self.compare(&reads, |text| text.replace("by-rust", "by-java"))
    }

    fn compare(
        &mut self,
        [of_java, of_rust]: &[String; 2],
        normalize: fn(String) -> String,
    ) -> Result<()> {
        let expected = self.java.request(of_java)?;
        for (direction, read) in [
            ("Java to Rust", self.rust.request(of_java)),
            ("Rust to Java", self.java.request(of_rust)),
        ] {
            let read = normalize(read.context(direction)?);
            ensure!(
                read == expected,
                "{direction}:\n  expected {expected}\n  but read {read}"
            );
        }
        Ok(())
    }
}
