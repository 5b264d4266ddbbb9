//! `hulse schemas`.

use super::api::{Api, Consent, segment};
use super::report::{Report, cell, items};
use super::target::encoded;
use super::topics::Name;
use super::{AdminError, Result};
use crate::exit;
use crate::units::parse_property;
use clap::Subcommand;
use hulse_model::TopicName;
use jiff::Timestamp;
use reqwest::Method;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The types that need a definition.
const DEFINED_TYPES: [&str; 5] = ["AVRO", "JSON", "PROTOBUF", "PROTOBUF_NATIVE", "KEY_VALUE"];

#[derive(Subcommand)]
pub enum Command {
    /// List the versions of a topic's schema
    #[command(alias = "ls")]
    List(Name),
    /// Register a version, if it is compatible with the earlier ones
    Create {
        #[command(flatten)]
        topic: Name,
        /// Pulsar's name of the type, such as avro, json, string or int64
        #[arg(short = 't', long = "type", value_name = "TYPE")]
        kind: String,
        /// The definition, such as an .avsc file
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// A property of the schema; may be repeated
        #[arg(long = "property", value_name = "KEY=VALUE", value_parser = parse_property)]
        properties: Vec<(String, String)>,
    },
    /// Show a version's definition
    Describe {
        #[command(flatten)]
        topic: Name,
        /// The version [default: the latest]
        version: Option<u64>,
    },
    /// Delete all versions of a topic's schema
    Delete {
        #[command(flatten)]
        topic: Name,
        /// Remove them from storage, also if they are unreadable. Their version numbers are not used again
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List(topic) => {
            let path = path(&topic.get())?;
            let all = api.get(&format!("{path}s"))?["getSchemaResponses"].take();
            Ok(add_table(Report::new(json!(items(&all))), items(&all)))
        }
        Command::Create {
            topic,
            kind,
            file,
            properties,
        } => {
            let (topic, kind) = (topic.find(api)?.name, kind.to_uppercase());
            let definition = match file {
                Some(file) => hulse_util::text_file::read(&file).map_err(|error| {
                    AdminError::usage(format!("cannot read {}: {error}", file.display()))
                })?,
                None if DEFINED_TYPES.contains(&&*kind) => {
                    return Err(AdminError::usage(format!("type {kind} needs --file")));
                }
                None => String::new(),
            };
            let properties = Value::from_iter(properties);
            let body =
                json!({"type": kind, "schema": definition.trim_end(), "properties": properties});
            api.send(Method::POST, &path(&topic)?, &body)?;
            Ok(Report::done(format!(
                "registered the {kind} schema of {topic}"
            )))
        }
        Command::Describe { topic, version } => {
            let version = version.map_or(String::new(), |it| format!("/{it}"));
            let found = api.get(&(path(&topic.get())? + &version))?;
            let text = found["data"].as_str().unwrap_or_default();
            let pretty = serde_json::from_str(text).map(|it: Value| format!("{it:#}"));
            let pretty = pretty.unwrap_or_else(|_| text.to_owned());
            let report = add_table(Report::new(found.clone()), &[found]);
            Ok(report.rows(pretty.lines().map(|line| [line.to_owned()])))
        }
        Command::Delete {
            topic,
            force,
            consent,
        } => {
            let topic = topic.get();
            let path = path(&topic)?;
            if !force && api.get(&path)?.is_null() {
                return Err(AdminError::new(
                    exit::NOT_FOUND,
                    format!("{topic} has no schema"),
                ));
            }
            api.confirm(&consent, &format!("delete all schemas of {topic}"))?;
            api.call(Method::DELETE, &format!("{path}?force={force}"))?;
            Ok(Report::done(format!("deleted the schemas of {topic}")))
        }
    }
}

pub fn path(topic: &TopicName) -> Result<String> {
    let (namespace, name) = (encoded(topic.namespace())?, segment(topic.local())?);
    Ok(format!("schemas/{namespace}/{name}/schema"))
}

fn add_table(report: Report, versions: &[Value]) -> Report {
    let rows = versions.iter().map(|it| {
        let time = Timestamp::from_millisecond(it["timestamp"].as_i64().unwrap_or(0));
        [
            cell(&it["version"]),
            cell(&it["type"]),
            time.unwrap_or_default().to_string(),
        ]
    });
    report.table(["VERSION", "TYPE", "REGISTERED"], rows)
}
