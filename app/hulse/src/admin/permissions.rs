//! `hulse permissions`.

use super::api::{Api, segment};
use super::report::{Report, cell, items, members};
use super::target::{Target, namespace_path};
use super::{AdminError, Result};
use crate::exit;
use clap::{Args, Subcommand};
use hulse_model::NamespaceName;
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
    /// List the subscription names that are reserved for some roles
    ListSubscriptions {
        /// TENANT/NAMESPACE
        #[arg(value_parser = NamespaceName::parse)]
        namespace: NamespaceName,
    },
    /// Reserve a subscription name on all topics of a namespace for a role, beside its other roles
    GrantSubscription(Reservation),
    /// Remove a role from a subscription name. After the last, every consumer may use the name
    RevokeSubscription(Reservation),
}

#[derive(Args)]
pub struct Reservation {
    /// TENANT/NAMESPACE
    #[arg(value_parser = NamespaceName::parse)]
    namespace: NamespaceName,
    /// The subscription name
    subscription: String,
    /// The role, which also needs consume
    role: String,
}

impl Reservation {
    fn set(&self, api: &Api, is_granted: bool) -> Result<Report> {
        let Reservation {
            namespace,
            subscription,
            role,
        } = self;
        let (path, name) = (
            format!("{}/permissions", namespace_path(namespace)?),
            segment(subscription)?,
        );
        let subject = format!("subscription '{subscription}' in {namespace}");
        let mut roles = items(&api.get(&format!("{path}/subscription"))?[subscription]).to_vec();
        let (is_listed, encoded_role) = (roles.contains(&json!(role)), segment(role)?);
        if is_granted {
            roles.extend((!is_listed).then(|| json!(role)));
            api.send(
                Method::POST,
                &format!("{path}/subscription/{name}"),
                &roles.into(),
            )?;
            return Ok(Report::done(format!("granted {subject} to '{role}'")));
        }
        if !is_listed {
            return Err(AdminError::new(
                exit::NOT_FOUND,
                format!("'{role}' has no grant on {subject}"),
            ));
        }
        api.call(Method::DELETE, &format!("{path}/{name}/{encoded_role}"))?;
        let effect = if roles.len() == 1 {
            "; every role with consume may now use that name"
        } else {
            ""
        };
        Ok(Report::done(format!(
            "revoked {subject} from '{role}'{effect}"
        )))
    }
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
        Command::ListSubscriptions { namespace } => {
            let all = api.get(&format!(
                "{}/permissions/subscription",
                namespace_path(&namespace)?
            ))?;
            let rows = members(&all).map(|(name, roles)| [name.clone(), cell(roles)]);
            Ok(Report::new(all.clone()).table(["SUBSCRIPTION", "ROLES"], rows))
        }
        Command::GrantSubscription(it) => it.set(api, true),
        Command::RevokeSubscription(it) => it.set(api, false),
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
