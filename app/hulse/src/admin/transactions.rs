//! `hulse transactions`.

use super::Result;
use super::api::{Api, Consent};
use super::report::{Report, cell, items, members};
use crate::units::{exact_duration, parse_duration};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use reqwest::Method;
use serde_json::Value;
use std::time::Duration;

const ROUTES: &str = "/admin/v3/transactions";

#[derive(Subcommand)]
pub enum Command {
    /// List the transactions that have not ended
    #[command(alias = "ls")]
    List {
        /// Only those that have been open for this long, such as 1m
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
        older_than: Duration,
    },
    /// Show a transaction's owner, partitions and subscriptions
    Describe(Id),
    /// Abort a transaction, which discards its messages
    Abort {
        #[command(flatten)]
        id: Id,
        #[command(flatten)]
        consent: Consent,
    },
    /// Raise the number of transaction coordinators. It cannot be lowered
    Scale {
        /// The new number
        coordinators: u32,
    },
}

#[derive(Args)]
pub struct Id {
    /// As `list` prints it: (COORDINATOR,NUMBER), or COORDINATOR:NUMBER
    #[arg(value_parser = parse_id)]
    id: (u64, u64),
}

fn parse_id(text: &str) -> std::result::Result<(u64, u64), String> {
    let parts = text.trim_matches(['(', ')']).split_once([',', ':']);
    let id = parts.and_then(|(most, least)| Some((most.parse().ok()?, least.parse().ok()?)));
    id.ok_or_else(|| "expected an id such as 0:17".to_owned())
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List { older_than } => {
            let all = api.get(&format!(
                "{ROUTES}/slowTransactions/{}",
                older_than.as_millis()
            ))?;
            Ok(add_table(
                Report::new(all.clone()),
                members(&all).map(|(_, it)| it),
            ))
        }
        Command::Describe(Id { id: (most, least) }) => {
            let found = api.get(&format!("{ROUTES}/transactionMetadata/{most}/{least}"))?;
            let produced = members(&found["producedPartitions"]).map(|(topic, _)| [topic.clone()]);
            let acked = members(&found["ackedPartitions"]).flat_map(|(topic, subscriptions)| {
                members(subscriptions).map(|(name, _)| [topic.clone(), name.clone()])
            });
            Ok(add_table(Report::new(found.clone()), [&found].into_iter())
                .table(["PRODUCED TO"], produced)
                .table(["ACKNOWLEDGED ON", "SUBSCRIPTION"], acked))
        }
        Command::Scale { coordinators } => {
            if items(&api.get(&format!("{ROUTES}/coordinators"))?).len() != coordinators as usize {
                let path = format!("{ROUTES}/transactionCoordinator/replicas");
                api.send(Method::POST, &path, &coordinators.into())?;
            }
            Ok(Report::done(format!(
                "there are now {coordinators} transaction coordinators"
            )))
        }
        Command::Abort { id, consent } => {
            let (most, least) = id.id;
            let name = format!("transaction ({most},{least})");
            api.confirm(&consent, &format!("abort {name} and discard its messages"))?;
            api.call(
                Method::POST,
                &format!("{ROUTES}/abortTransaction/{most}/{least}"),
            )?;
            Ok(Report::done(format!("aborted {name}")))
        }
    }
}

fn add_table<'a>(report: Report, all: impl Iterator<Item = &'a Value>) -> Report {
    let rows = all.map(|it| {
        let [id, status, owner] = ["txnId", "status", "owner"].map(|field| cell(&it[field]));
        let opened = Timestamp::from_millisecond(it["openTimestamp"].as_i64().unwrap_or(0));
        // Despite its name, this is the duration.
        let timeout = exact_duration(it["timeoutAt"].as_u64().unwrap_or(0));
        [
            id,
            status,
            owner,
            opened.unwrap_or_default().to_string(),
            timeout,
        ]
    });
    report.table(
        ["TRANSACTION", "STATUS", "OWNER", "OPENED", "TIMEOUT"],
        rows,
    )
}
