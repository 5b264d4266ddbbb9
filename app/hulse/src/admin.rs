//! The commands that manage a broker through Pulsar's REST API, one module per noun.

mod api;
mod brokers;
mod clusters;
mod contexts;
mod error;
mod lag;
pub mod names;
mod namespaces;
mod peek;
mod permissions;
mod policies;
mod pulsar_admin;
mod racks;
mod report;
mod schemas;
mod subscriptions;
mod target;
mod tenants;
mod top;
mod topics;
mod transactions;
mod warnings;
mod why;

use crate::endpoint::BrokerOptions;
use crate::exit;
use crate::pulsar_arguments::Words;
use api::Api;
use clap::{Args, Subcommand};
use error::{AdminError, Result};
use report::Report;
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum AdminCommand {
    /// Explain why messages are not delivered or producers are blocked
    Why(why::Arguments),
    /// List the mistakes of applications that will lose, repeat or reorder messages
    Warnings(warnings::Arguments),
    /// Show subscription backlogs and the estimated time to drain them
    Lag(lag::Arguments),
    /// Show live rates, lag and stalled subscriptions
    Top(top::Arguments),
    /// List, create, describe, peek at, truncate and delete topics
    #[command(alias = "topic")]
    Topics(Noun<topics::Command>),
    /// List, create, delete and move a topic's subscriptions
    #[command(alias = "subscription")]
    Subscriptions(Noun<subscriptions::Command>),
    /// List, create, describe and delete namespaces
    #[command(alias = "namespace")]
    Namespaces(Noun<namespaces::Command>),
    /// List, create, describe and delete tenants
    #[command(alias = "tenant")]
    Tenants(Noun<tenants::Command>),
    /// Show and change retention, limits and other policies of a namespace or topic
    #[command(alias = "policy")]
    Policies(Noun<policies::Command>),
    /// Show, register and delete a topic's schemas
    #[command(alias = "schema")]
    Schemas(Noun<schemas::Command>),
    /// Show, grant and revoke what roles may do
    Permissions(Noun<permissions::Command>),
    /// List, register and delete the clusters that a broker knows
    Clusters(Noun<clusters::Command>),
    /// List brokers, check their health and change their settings
    Brokers(Noun<brokers::Command>),
    /// Show and set the racks and groups of bookies
    Racks(Noun<racks::Command>),
    /// List, describe and abort open transactions
    Transactions(Noun<transactions::Command>),
    /// Save a broker's URL, token and TLS settings under a name
    #[command(alias = "context")]
    Contexts(Noun<contexts::Command>),
    /// Run the everyday commands of Apache Pulsar's pulsar-admin, with its arguments
    #[command(disable_help_flag = true)]
    PulsarAdmin(Words),
}

/// A noun's verb, and the options that all verbs take.
#[derive(Args)]
pub struct Noun<Verb: Subcommand> {
    #[command(subcommand)]
    verb: Verb,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    broker: BrokerOptions,
}

impl<Verb: Subcommand> Noun<Verb> {
    fn run(self, run: fn(&Api, Verb) -> Result<Report>) -> ExitCode {
        let report = Api::new(&self.broker, self.json).and_then(|api| run(&api, self.verb));
        finish(report, self.json)
    }
}

/// Runs the command and prints its result.
pub fn run(command: AdminCommand) -> ExitCode {
    match command {
        AdminCommand::Why(it) => why::run(&it),
        AdminCommand::Warnings(it) => warnings::run(&it),
        AdminCommand::Lag(it) => lag::run(&it),
        AdminCommand::Top(it) => top::run(&it),
        AdminCommand::PulsarAdmin(it) => pulsar_admin::run(it),
        AdminCommand::Topics(it) => it.run(topics::run),
        AdminCommand::Subscriptions(it) => it.run(subscriptions::run),
        AdminCommand::Namespaces(it) => it.run(namespaces::run),
        AdminCommand::Tenants(it) => it.run(tenants::run),
        AdminCommand::Policies(it) => it.run(policies::run),
        AdminCommand::Schemas(it) => it.run(schemas::run),
        AdminCommand::Permissions(it) => it.run(permissions::run),
        AdminCommand::Clusters(it) => it.run(clusters::run),
        AdminCommand::Brokers(it) => it.run(brokers::run),
        AdminCommand::Racks(it) => it.run(racks::run),
        AdminCommand::Transactions(it) => it.run(transactions::run),
        AdminCommand::Contexts(it) => {
            let report = contexts::run(&it.broker, it.verb);
            finish(report.map_err(AdminError::usage), it.json)
        }
    }
}

fn finish(report: Result<Report>, is_json: bool) -> ExitCode {
    match report {
        Ok(report) => report.print(is_json),
        Err(error) => exit::with_error(error.exit_code(), &error),
    }
}
