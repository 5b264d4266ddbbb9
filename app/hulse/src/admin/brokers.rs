//! `hulse brokers`.

use super::Result;
use super::api::{Api, segment};
use super::report::{Report, cell, members};
use clap::Subcommand;
use serde_json::json;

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
        Command::Health => Ok(Report::done(cell(&api.get("brokers/health")?))),
    }
}
