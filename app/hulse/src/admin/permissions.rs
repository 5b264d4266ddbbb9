//! `hulse permissions`.

use super::api::{Api, segment};
use super::report::{Report, cell, members};
use super::target::Target;
use super::{AdminError, Result};
use crate::exit;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::json;

const ACTIONS: [&str; 6] = [
    "produce",
    "consume",
    "functions",
    "sources",
    "sinks",
    "packages",
];

#[derive(Subcommand)]
pub enum Command {
    /// List the roles and what they may do. For a topic, this includes its namespace's grants
    #[command(alias = "ls")]
    List(Subject),
    /// Set what a role may do, in place of its earlier grant there
    Grant {
        #[command(flatten)]
        subject: Subject,
        /// The role
        role: String,
        /// What it may do
        #[arg(required = true, value_delimiter = ',', value_parser = ACTIONS)]
        actions: Vec<String>,
    },
    /// Remove a role's grant
    Revoke {
        #[command(flatten)]
        subject: Subject,
        /// The role
        role: String,
    },
}

#[derive(Args)]
pub struct Subject {
    /// A namespace as TENANT/NAMESPACE, or a topic
    #[arg(value_parser = Target::parse)]
    pub target: Target,
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List(Subject { target }) => {
            let all = api.get(&format!("{}/permissions", target.find(api)?))?;
            let rows = members(&all).map(|(role, actions)| [role.clone(), cell(actions)]);
            Ok(Report::new(all.clone()).table(["ROLE", "ACTIONS"], rows))
        }
        Command::Grant {
            subject: Subject { target },
            role,
            actions,
        } => {
            let path = format!("{}/permissions/{}", target.find(api)?, segment(&role)?);
            api.send(Method::POST, &path, &json!(actions))?;
            let actions = actions.join(", ");
            Ok(Report::done(format!(
                "granted {actions} on {target} to '{role}'"
            )))
        }
        Command::Revoke {
            subject: Subject { target },
            role,
        } => {
            let path = format!("{}/permissions", target.find(api)?);
            if api.get(&path)?.get(&role).is_none() {
                let text = format!("'{role}' has no grant on {target}");
                return Err(AdminError::new(exit::NOT_FOUND, text));
            }
            api.call(Method::DELETE, &format!("{path}/{}", segment(&role)?))?;
            if matches!(target, Target::Topic(_)) && api.get(&path)?.get(&role).is_some() {
                let text = format!(
                    "'{role}' now has no grant on {target} itself, but still has access through its namespace"
                );
                return Err(AdminError::new(exit::CONFLICT, text));
            }
            Ok(Report::done(format!(
                "revoked the grant on {target} from '{role}'"
            )))
        }
    }
}
