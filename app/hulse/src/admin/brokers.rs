//! `hulse brokers`.

use super::Result;
use super::api::{Api, segment};
use super::report::{Report, cell, members};
use clap::Subcommand;
use reqwest::Method;
use serde_json::json;

const SETTINGS: &str = "brokers/configuration";
const HINT: &str = "`hulse brokers settings` lists the keys";

#[derive(Subcommand)]
pub enum Command {
    /// List the active brokers of the cluster
    #[command(alias = "ls")]
    List,
    /// Show the bundles that a broker owns
    Describe {
        /// As `list` prints it
        broker: String,
    },
    /// Run the health check of the broker at the URL
    #[command(alias = "healthcheck")]
    Health,
    /// Show the version of the broker at the URL
    Version,
    /// List the keys that can change while brokers run, with the values that `set` has stored
    Settings,
    /// Set one of these keys on every broker, at once and across restarts
    Set {
        /// As `settings` prints it
        key: String,
        /// Its value
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Return a key to its value in each broker's configuration
    Unset {
        /// The key
        key: String,
    },
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List => {
            let (all, leader) = (api.names("brokers")?, api.get("brokers/leaderBroker")?);
            let is_leader = |id: &String| leader["brokerId"] == **id;
            let json = all
                .iter()
                .map(|id| json!({"id": id, "leader": is_leader(id)}));
            let rows = all.iter().map(|id| [id.clone(), is_leader(id).to_string()]);
            Ok(Report::new(json.collect()).table(["BROKER", "LEADER"], rows))
        }
        Command::Describe { broker } => {
            let (cluster, id) = (segment(&api.own_cluster()?)?, segment(&broker)?);
            let owned = api.get(&format!("brokers/{cluster}/{id}/ownedNamespaces"))?;
            let bundles = Vec::from_iter(members(&owned).map(|(name, _)| name.clone()));
            let report = Report::new(json!({"id": broker, "bundles": bundles}));
            Ok((report.rows([["Broker".to_owned(), broker]]))
                .table(["BUNDLE"], bundles.into_iter().map(|it| [it])))
        }
        Command::Version => Ok(Report::done(cell(&api.get("brokers/version")?))),
        Command::Settings => {
            let (keys, set) = (
                api.names(SETTINGS)?,
                api.get(&format!("{SETTINGS}/values"))?,
            );
            let json = keys.iter().map(|key| (key, set[key].clone())).collect();
            let rows = keys.iter().map(|key| [key.clone(), cell(&set[key])]);
            Ok(Report::new(json).table(["KEY", "VALUE"], rows))
        }
        Command::Set { key, value } => {
            api.call(
                Method::POST,
                &format!("{SETTINGS}/{}/{}", segment(&key)?, segment(&value)?),
            )
            .map_err(|it| it.with_hint(HINT))?;
            // The value may be a secret.
            Ok(Report::done(format!("set {key} on every broker")))
        }
        Command::Unset { key } => {
            api.call(Method::DELETE, &format!("{SETTINGS}/{}", segment(&key)?))
                .map_err(|it| it.with_hint(HINT))?;
            Ok(Report::done(format!("unset {key} on every broker")))
        }
        Command::Health => Ok(Report::done(cell(&api.get("brokers/health")?))),
    }
}
