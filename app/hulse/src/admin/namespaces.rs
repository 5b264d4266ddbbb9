//! `hulse namespaces`.

use super::api::{Api, Consent, segment};
use super::report::{Report, cell};
use super::target::namespace_path;
use super::{Result, policies};
use clap::{Args, Subcommand};
use hulse_model::NamespaceName;
use reqwest::Method;
use serde_json::{Map, Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// List the namespaces of a tenant, or of all
    #[command(alias = "ls")]
    List {
        /// The tenant [default: all, which needs a superuser]
        tenant: Option<String>,
    },
    /// Create a namespace
    Create {
        #[command(flatten)]
        name: Name,
        /// The number of bundles [default: the broker's]
        #[arg(short, long, value_name = "N")]
        bundles: Option<u32>,
        /// The clusters that have its topics [default: the broker's]
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        clusters: Vec<String>,
    },
    /// Show a namespace's bundles and the policies that are set on it
    Describe(Name),
    /// Delete a namespace that has no topics
    Delete {
        #[command(flatten)]
        name: Name,
        /// Delete its topics too. The broker needs forceDeleteNamespaceAllowed
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Close a namespace's topics, so that their clients reconnect
    Unload(Name),
}

#[derive(Args)]
pub struct Name {
    /// TENANT/NAMESPACE
    #[arg(value_parser = NamespaceName::parse)]
    namespace: NamespaceName,
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List { tenant } => {
            let mut all = Vec::new();
            for tenant in tenant.map_or_else(|| api.names("tenants"), |it| Ok(vec![it]))? {
                all.extend(api.names(&format!("namespaces/{}", segment(&tenant)?))?);
            }
            Ok(Report::names(all))
        }
        Command::Create {
            name: Name { namespace },
            bundles,
            clusters,
        } => {
            let mut body = Map::new();
            body.extend(bundles.map(|it| ("bundles".into(), json!({"numBundles": it}))));
            if !clusters.is_empty() {
                body.insert("replication_clusters".into(), json!(clusters));
            }
            let body = json!((!body.is_empty()).then_some(body));
            api.send(Method::PUT, &namespace_path(&namespace)?, &body)?;
            Ok(Report::done(format!("created namespace {namespace}")))
        }
        Command::Describe(Name { namespace }) => {
            let mut found = api.get(&format!("{}/bundles", namespace_path(&namespace)?))?;
            let (bundles, set) = (
                found["numBundles"].take(),
                policies::set_on(api, &namespace)?,
            );
            let json = Value::from_iter(set.iter().map(|it| it.to_json()));
            let report = Report::new(
                json!({"name": namespace.as_str(), "bundles": bundles, "policies": json}),
            );
            let report = report.rows([
                ["Namespace".to_owned(), namespace.to_string()],
                ["Bundles".to_owned(), cell(&bundles)],
            ]);
            Ok(policies::add_table(report, &set))
        }
        Command::Delete {
            name: Name { namespace },
            force,
            consent,
        } => {
            let contents = if force { " and all its topics" } else { "" };
            api.confirm(&consent, &format!("delete namespace {namespace}{contents}"))?;
            let path = namespace_path(&namespace)?;
            api.call(Method::DELETE, &format!("{path}?force={force}"))?;
            Ok(Report::done(format!("deleted namespace {namespace}")))
        }
        Command::Unload(Name { namespace }) => {
            api.call(
                Method::PUT,
                &format!("{}/unload", namespace_path(&namespace)?),
            )?;
            Ok(Report::done(format!("unloaded namespace {namespace}")))
        }
    }
}
