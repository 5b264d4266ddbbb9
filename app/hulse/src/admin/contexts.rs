//! `hulse contexts`.

use super::report::{Report, cell};
use crate::context::{BROKER_URL, Contexts, WEB_URL};
use crate::endpoint::{BrokerOptions, is_http, is_tls};
use clap::Subcommand;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// List the saved contexts, without their secrets
    #[command(alias = "ls")]
    List,
    /// Save the URLs and the security options of this command line, replacing a context of that name
    #[command(alias = "create")]
    Save {
        /// The name of the context
        name: String,
        /// The broker's HTTP URL, its pulsar:// URL, or both
        #[arg(value_name = "BROKER_URL", num_args = 0..=2)]
        urls: Vec<String>,
    },
    /// Make commands use a context unless they name another broker
    Use {
        /// The context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no context
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a context
    Delete {
        /// The context
        name: String,
    },
}

pub fn run(broker: &BrokerOptions, command: Command) -> Result<Report, String> {
    let contexts = Contexts::of_user();
    match command {
        Command::List => list(&contexts),
        Command::Save { name, mut urls } => {
            urls.extend(broker.url.clone());
            let mut context = broker.connection.to_context()?;
            if urls.iter().filter(|url| is_http(url)).count() > 1
                || urls.iter().filter(|url| !is_http(url)).count() > 1
            {
                return Err("a context has at most one HTTP and one pulsar:// URL".to_owned());
            }
            for url in &urls {
                let key = if is_http(url) { WEB_URL } else { BROKER_URL };
                if !is_http(url) && !is_tls(url) && !url.starts_with("pulsar://") {
                    return Err(format!("'{url}' is no pulsar:// or http:// URL"));
                }
                broker.connection.tls_settings(url)?;
                context.set(key, url);
            }
            if context.get(WEB_URL).or(context.get(BROKER_URL)).is_none() {
                return Err("a context needs the broker's URL".to_owned());
            }
            contexts.save(&name, &context)?;
            Ok(Report::done(format!(
                "saved context {name}; use it with --context {name} or `hulse contexts use {name}`"
            )))
        }
        Command::Use { name, .. } => {
            contexts.select(name.as_deref())?;
            Ok(Report::done(match name {
                Some(name) => format!("using context {name}"),
                None => "using no context".to_owned(),
            }))
        }
        Command::Delete { name } => {
            contexts.delete(&name)?;
            Ok(Report::done(format!("deleted context {name}")))
        }
    }
}

fn list(contexts: &Contexts) -> Result<Report, String> {
    let (current, mut all) = (contexts.current()?, Vec::new());
    for name in contexts.names() {
        let context = contexts.read(&name)?;
        all.push(json!({
            "current": current.as_ref() == Some(&name),
            "name": name,
            WEB_URL: context.get(WEB_URL),
            BROKER_URL: context.get(BROKER_URL),
        }));
    }
    let fields = ["name", "current", WEB_URL, BROKER_URL];
    let rows = Vec::from_iter(all.iter().map(|it| fields.map(|field| cell(&it[field]))));
    Ok(Report::new(Value::Array(all)).table(["CONTEXT", "CURRENT", "HTTP", "PULSAR"], rows))
}
