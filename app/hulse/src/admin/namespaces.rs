//! `hulse namespaces`.

use super::api::{Api, Consent, segment};
use super::error::unless;
use super::report::{Report, cell};
use super::target::namespace_path;
use super::{AdminError, Result, policies, racks};
use crate::exit;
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
    /// Close a namespace's topics, so that their clients reconnect. In a cluster, each bundle moves to another broker
    Unload {
        #[command(flatten)]
        name: Name,
        /// Only this bundle, such as 0x00000000_0x40000000; `hulse brokers describe` lists them
        #[arg(short, long, value_name = "RANGE")]
        bundle: Option<String>,
        /// Move the bundle to this broker
        #[arg(long, value_name = "BROKER", requires = "bundle")]
        to: Option<String>,
    },
    /// Show or choose the groups of bookies that get a namespace's new ledgers
    BookieGroups {
        #[command(flatten)]
        name: Name,
        /// The groups to use, as `hulse racks list` prints them
        #[arg(long, value_name = "GROUP,…")]
        primary: Option<String>,
        /// The groups to use when those have too few bookies; "" for none
        #[arg(long, value_name = "GROUP,…")]
        secondary: Option<String>,
        /// Return to the broker's groups
        #[arg(long, conflicts_with_all = ["primary", "secondary"])]
        remove: bool,
    },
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
        Command::BookieGroups {
            name: Name { namespace },
            primary,
            secondary,
            remove,
        } => {
            let fields = [
                "bookkeeperAffinityGroupPrimary",
                "bookkeeperAffinityGroupSecondary",
            ];
            let base = namespace_path(&namespace)?;
            let path = format!("{base}/persistence/bookieAffinity");
            // Apache Pulsar also answers 404 for a namespace that has never had groups.
            api.get(&format!("{base}/bundles"))?;
            let read = || unless(exit::NOT_FOUND, api.get(&path)).map(Option::unwrap_or_default);
            if remove {
                api.call(Method::DELETE, &path)?;
            } else if primary.is_some() || secondary.is_some() {
                let mut groups = read()?;
                for (field, list) in fields.into_iter().zip([primary, secondary]) {
                    if let Some(list) = list {
                        racks::check_groups(api, &list)?;
                        groups[field] = list.into();
                    }
                }
                if groups[fields[0]].as_str().is_none_or(str::is_empty) {
                    return Err(AdminError::usage(
                        "give a group with --primary, or use --remove",
                    ));
                }
                api.send(Method::POST, &path, &groups)?;
            }
            let found = read()?;
            let row = fields.map(|it| cell(&found[it]));
            Ok(Report::new(found).table(["PRIMARY", "SECONDARY"], [row]))
        }
        Command::Unload {
            name: Name { namespace },
            bundle: Some(bundle),
            to,
        } => {
            let range = bundle.trim_start_matches(&format!("{namespace}/"));
            let done = match &to {
                Some(broker) => {
                    format!("unloaded bundle {namespace}/{range} with the destination {broker}")
                }
                None => format!("unloaded bundle {namespace}/{range}"),
            };
            let to = to.as_deref().map(segment).transpose()?;
            let query = to
                .map(|it| format!("?destinationBroker={it}"))
                .unwrap_or_default();
            api.call(
                Method::PUT,
                &format!(
                    "{}/{}/unload{query}",
                    namespace_path(&namespace)?,
                    segment(range)?
                ),
            )
            .map_err(|it| {
                it.with_hint(
                    "`hulse brokers list` and `describe` show the brokers and their bundles",
                )
            })?;
            Ok(Report::done(done))
        }
        Command::Unload {
            name: Name { namespace },
            ..
        } => {
            api.call(
                Method::PUT,
                &format!("{}/unload", namespace_path(&namespace)?),
            )?;
            Ok(Report::done(format!("unloaded namespace {namespace}")))
        }
    }
}
