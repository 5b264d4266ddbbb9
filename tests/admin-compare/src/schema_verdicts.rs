//! Uploads the same schemas to two brokers, and compares the version that each gets or its refusal.
//!
//! Each topic gets a generated schema and then changes to its latest version. The topics cycle
//! through the strategies, each of which has a namespace, and through the schema types.

use crate::avro_generator::{Generator, Schema};
use crate::http::{RawResponse, call};
use serde_json::{Value, json};
use std::io;

/// Changes tried on each topic.
const CHANGES: usize = 8;

/// The strategies that compare schemas come up more often than the two that do not.
const STRATEGIES: [&str; 13] = [
    "BACKWARD",
    "FORWARD",
    "FULL",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
    "ALWAYS_COMPATIBLE",
    "ALWAYS_INCOMPATIBLE",
    "BACKWARD",
    "FORWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
];

/// PROTOBUF is missing because it allows any change.
const TYPES: [&str; 4] = ["AVRO", "JSON", "AVRO", "KEY_VALUE"];

/// A comparison in a tenant of its own.
#[derive(Debug)]
pub struct Comparison<'a> {
    /// The web addresses of Pulsar and Hulse.
    brokers: [&'a str; 2],
    tenant: &'a str,
    /// The changes that Pulsar accepted.
    pub accepted: usize,
    /// The changes that Pulsar refused.
    pub refused: usize,
    /// The disagreements.
    pub problems: Vec<String>,
}

impl<'a> Comparison<'a> {
    /// Creates the tenant and its namespaces on both brokers.
    ///
    /// # Errors
    /// If a broker is unreachable or refuses.
    pub fn new(pulsar: &'a str, hulse: &'a str, tenant: &'a str) -> io::Result<Comparison<'a>> {
        let mut setup = vec![(
            format!("tenants/{tenant}"),
            json!({"allowedClusters": ["standalone"]}),
        )];
        for strategy in &STRATEGIES[..8] {
            let policies = json!({"schema_compatibility_strategy": strategy, "replication_clusters": ["standalone"]});
            setup.push((format!("namespaces/{tenant}/{strategy}"), policies));
        }
        for (path, body) in setup {
            for web in [pulsar, hulse] {
                let response = call(web, "PUT", &format!("/admin/v2/{path}"), &body.to_string())?;
                if response.status != 204 {
                    return Err(io::Error::other(format!(
                        "PUT {path} on {web}: {response:?}"
                    )));
                }
            }
        }
        Ok(Comparison {
            brokers: [pulsar, hulse],
            tenant,
            accepted: 0,
            refused: 0,
            problems: Vec::new(),
        })
    }

    /// Compares at least `pairs` generated changes.
    ///
    /// # Errors
    /// If a broker is unreachable.
    pub fn generated(&mut self, pairs: usize) -> io::Result<()> {
        for seed in 0..pairs.div_ceil(CHANGES) {
            let topic = format!("{}/t{seed}", STRATEGIES[seed % STRATEGIES.len()]);
            let kind = TYPES[seed % TYPES.len()];
            let mut generator = Generator::new(seed as u64);
            let mut history: Vec<Schema> = Vec::new();
            let mut schema = generator.schema();
            for _ in 0..=CHANGES {
                let [expected, found] = self.upload(&topic, kind, &schema.to_json())?;
                let (version, is_first) = (version_of(&expected), history.is_empty());
                if version != version_of(&found) || is_first && version.is_none() {
                    let stored: Value = history.iter().map(Schema::to_json).collect();
                    self.problems.push(format!(
                        "{kind} on {topic}: Pulsar {} {version:?}, Hulse {} {}\n  stored: {stored}\n  new: {}",
                        expected.status, found.status, found.body, schema.to_json()
                    ));
                    break;
                }
                self.accepted += usize::from(version.is_some() && !is_first);
                self.refused += usize::from(version.is_none());
                if version == Some(history.len() as u64) {
                    history.push(schema.clone());
                }
                schema = generator.change(history.last().unwrap_or(&schema));
            }
        }
        Ok(())
    }

    /// Checks both brokers against a table with the columns case, writer's fields, reader's fields
    /// and verdict, which is `ok` if the reader can read the writer's data.
    ///
    /// # Errors
    /// If a broker is unreachable or the table is malformed.
    pub fn listed(&mut self, table: &str) -> io::Result<()> {
        for (number, line) in table.lines().enumerate().skip(1) {
            let [case, writer, reader, verdict, ..] = line.split('\t').collect::<Vec<_>>()[..]
            else {
                return Err(io::Error::other(format!("too few columns: {line}")));
            };
            let topic = format!("BACKWARD/case{number}");
            for (fields, is_accepted) in [(writer, true), (reader, verdict == "ok")] {
                let fields: Value = serde_json::from_str(fields)?;
                let record = json!({"type": "record", "name": "R", "fields": fields});
                let versions = self
                    .upload(&topic, "AVRO", &record)?
                    .each_ref()
                    .map(version_of);
                if versions
                    .iter()
                    .any(|version| version.is_some() != is_accepted)
                {
                    self.problems.push(format!(
                        "{case}: Pulsar and Hulse gave versions {versions:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn upload(&self, topic: &str, kind: &str, definition: &Value) -> io::Result<[RawResponse; 2]> {
        let (definition, properties) = match kind {
            "KEY_VALUE" => (
                json!({"key": "", "value": definition}),
                json!({"key.schema.type": "STRING", "value.schema.type": "AVRO", "kv.encoding.type": "INLINE"}),
            ),
            _ => (definition.clone(), json!({})),
        };
        let body =
            json!({"type": kind, "schema": definition.to_string(), "properties": properties});
        let path = format!("/admin/v2/schemas/{}/{topic}/schema", self.tenant);
        let [pulsar, hulse] = self
            .brokers
            .map(|web| call(web, "POST", &path, &body.to_string()));
        Ok([pulsar?, hulse?])
    }
}

/// `None` for a refusal.
fn version_of(response: &RawResponse) -> Option<u64> {
    let body: Value = serde_json::from_str(&response.body).ok()?;
    body.pointer("/version/version")?.as_u64()
}
