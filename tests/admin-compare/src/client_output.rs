//! Compares the output of an admin client program against two brokers.
//!
//! The programs in `guests/java-admin` and `guests/go-admin` print a line `NAME<tab>JSON` for each
//! call.

use crate::compare::{ANY, Mismatch, mismatches};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Fields that are not compared, in addition to [`crate::compare::VOLATILE`]. Pulsar updates most
/// of them once a minute; the client numbers its producers in the order in which threads run.
const IGNORED: [&str; 6] = [
    "averageMsgSize",
    "chunkedMessageRate",
    "msgDropRate",
    "msgRateRedeliver",
    "oldestBacklogMessageSubscriptionName",
    "producerId",
];

/// The result of each call, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientOutput {
    results: BTreeMap<String, Value>,
}

impl ClientOutput {
    /// Parses a program's output.
    ///
    /// # Errors
    /// Reports an empty output, a malformed line or a repeated name.
    pub fn parse(text: &str) -> Result<ClientOutput, String> {
        let mut results = BTreeMap::new();
        for line in text.lines() {
            let (name, json) = line
                .split_once('\t')
                .ok_or_else(|| format!("expected a name and a result: {line}"))?;
            let mut result =
                serde_json::from_str(json).map_err(|error| format!("{error}: {line}"))?;
            mask(&mut result);
            if results.insert(name.to_owned(), result).is_some() {
                return Err(format!("two calls are named {name}"));
            }
        }
        match results.is_empty() {
            true => Err("the output is empty".to_owned()),
            false => Ok(ClientOutput { results }),
        }
    }

    /// Returns the name of each call in either output, with the fields in which `found` differs.
    #[must_use]
    pub fn compare(&self, found: &ClientOutput) -> Vec<(String, Vec<Mismatch>)> {
        let names: BTreeSet<&String> = self.results.keys().chain(found.results.keys()).collect();
        let not_run = Value::from("not run");
        let compare = |name: &String| {
            let [expected, found] =
                [self, found].map(|output| (0, output.results.get(name).unwrap_or(&not_run)));
            (name.clone(), mismatches(expected, found))
        };
        names.into_iter().map(compare).collect()
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !IGNORED.contains(&name.as_str()));
            fields.values_mut().for_each(mask);
        }
        Value::Array(all) => all.iter_mut().for_each(mask),
        Value::String(text) if text.starts_with("pulsar://127.0.0.1:") => *text = ANY.to_owned(),
        _ => {}
    }
}
