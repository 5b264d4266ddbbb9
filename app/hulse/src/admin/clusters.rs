//! `hulse clusters`: the entries that tenants and geo-replication refer to.

use super::api::{Api, Consent, segment};
use super::report::Report;
use super::{AdminError, Result};
use crate::exit;
use clap::Subcommand;
use reqwest::Method;
use serde_json::{Map, Value};

/// The field of a cluster for each scheme.
const URL_FIELDS: [(&str, &str); 4] = [
    ("http://", "serviceUrl"),
    ("https://", "serviceUrlTls"),
    ("pulsar://", "brokerServiceUrl"),
    ("pulsar+ssl://", "brokerServiceUrlTls"),
];

#[derive(Subcommand)]
pub enum Command {
    /// List the clusters
    #[command(alias = "ls")]
    List,
    /// Register another cluster, for geo-replication
    Create {
        /// Its clusterName
        cluster: String,
        /// Its URLs, at most one per scheme: http, https, pulsar and pulsar+ssl
        #[arg(value_name = "CLUSTER_URL", required = true)]
        urls: Vec<String>,
        /// How this cluster's replicators authenticate there, by Pulsar's class name [default: the
        /// broker's brokerClientAuthenticationPlugin]
        #[arg(long, value_name = "CLASS", requires = "remote_auth_params")]
        remote_auth_plugin: Option<String>,
        /// That plugin's parameters, such as token:TOKEN
        #[arg(long, value_name = "TEXT", requires = "remote_auth_plugin")]
        remote_auth_params: Option<String>,
    },
    /// Show a cluster's URLs and settings, without its secrets
    Describe {
        /// The cluster
        cluster: String,
    },
    /// Forget another cluster that no namespace uses
    Delete {
        /// The cluster
        cluster: String,
        #[command(flatten)]
        consent: Consent,
    },
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    let path = |cluster: &str| segment(cluster).map(|it| format!("clusters/{it}"));
    match command {
        Command::List => Ok(Report::names(api.names("clusters")?)),
        Command::Create {
            cluster,
            urls,
            remote_auth_plugin,
            remote_auth_params,
        } => {
            let mut body = Map::new();
            body.extend(remote_auth_plugin.map(|it| ("authenticationPlugin".into(), it.into())));
            body.extend(
                remote_auth_params.map(|it| ("authenticationParameters".into(), it.into())),
            );
            for url in urls {
                let field = URL_FIELDS
                    .iter()
                    .find(|(scheme, _)| url.starts_with(scheme));
                let Some((_, field)) = field.filter(|(_, field)| !body.contains_key(*field)) else {
                    let text = format!("the scheme of '{url}' is unknown or repeated");
                    return Err(AdminError::usage(text));
                };
                body.insert((*field).to_owned(), url.into());
            }
            if body.contains_key("brokerServiceUrlTls") {
                body.insert("brokerClientTlsEnabled".to_owned(), true.into());
            }
            api.send(Method::PUT, &path(&cluster)?, &body.into())?;
            Ok(Report::done(format!("created cluster {cluster}")))
        }
        Command::Describe { cluster } => {
            let mut found = api.get(&path(&cluster)?)?;
            for (field, value) in found.as_object_mut().into_iter().flatten() {
                let is_secret = field == "authenticationParameters" || field.ends_with("Password");
                if is_secret && value.as_str().is_some_and(|it| !it.is_empty()) {
                    *value = Value::from("(hidden)");
                }
            }
            Ok(Report::object(found))
        }
        Command::Delete { cluster, consent } => {
            // Apache Pulsar would delete it, although its tenants need it.
            if cluster == api.own_cluster()? {
                let text = format!("{cluster} is the cluster of this broker");
                return Err(AdminError::new(exit::CONFLICT, text));
            }
            api.confirm(&consent, &format!("delete cluster {cluster}"))?;
            api.call(Method::DELETE, &path(&cluster)?)?;
            Ok(Report::done(format!("deleted cluster {cluster}")))
        }
    }
}
