//! `hulse tenants`.

use super::api::{Api, Consent, segment};
use super::report::Report;
use super::{AdminError, Result};
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::json;

#[derive(Subcommand)]
pub enum Command {
    /// List the tenants
    #[command(alias = "ls")]
    List,
    /// Create a tenant
    Create(Settings),
    /// Replace a tenant's admin roles, its clusters or both
    Update(Settings),
    /// Show a tenant's admin roles, clusters and namespaces
    Describe {
        /// The tenant
        tenant: String,
    },
    /// Delete a tenant that has no namespaces
    Delete {
        /// The tenant
        tenant: String,
        /// Delete its namespaces and topics too. The broker needs forceDeleteTenantAllowed
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args)]
pub struct Settings {
    /// The tenant
    tenant: String,
    /// The roles that administer it; '' is none
    #[arg(long, value_name = "ROLE,…", value_delimiter = ',')]
    admin_roles: Option<Vec<String>>,
    /// The clusters that it may use [default for a new tenant: all]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    clusters: Option<Vec<String>>,
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    let path = |tenant: &str| segment(tenant).map(|it| format!("tenants/{it}"));
    let is_new = matches!(command, Command::Create(_));
    match command {
        Command::List => Ok(Report::names(api.names("tenants")?)),
        Command::Update(Settings {
            admin_roles: None,
            clusters: None,
            ..
        }) => Err(AdminError::usage("expected --admin-roles or --clusters")),
        Command::Create(settings) | Command::Update(settings) => {
            let tenant = &settings.tenant;
            let (method, result, mut body) = match is_new {
                true => (
                    Method::PUT,
                    "created",
                    json!({"allowedClusters": api.names("clusters")?}),
                ),
                false => (Method::POST, "updated", api.get(&path(tenant)?)?),
            };
            let given = [
                ("adminRoles", settings.admin_roles),
                ("allowedClusters", settings.clusters),
            ];
            for (field, names) in given {
                if let (Some(fields), Some(mut names)) = (body.as_object_mut(), names) {
                    names.retain(|name| !name.is_empty());
                    fields.insert(field.to_owned(), json!(names));
                }
            }
            api.send(method, &path(tenant)?, &body)?;
            Ok(Report::done(format!("{result} tenant {tenant}")))
        }
        Command::Describe { tenant } => {
            let found = api.get(&path(&tenant)?)?;
            Ok(Report::object(json!({
                "name": tenant,
                "adminRoles": found["adminRoles"],
                "allowedClusters": found["allowedClusters"],
                "namespaces": api.names(&format!("namespaces/{}", segment(&tenant)?))?,
            })))
        }
        Command::Delete {
            tenant,
            force,
            consent,
        } => {
            let contents = if force { " and all its topics" } else { "" };
            api.confirm(&consent, &format!("delete tenant {tenant}{contents}"))?;
            api.call(Method::DELETE, &format!("{}?force={force}", path(&tenant)?))?;
            Ok(Report::done(format!("deleted tenant {tenant}")))
        }
    }
}
