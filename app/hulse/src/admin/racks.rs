//! `hulse racks`: where bookies are, for the placement of ledgers.

use super::api::{Api, segment};
use super::report::{Report, cell, items, members};
use super::{AdminError, Result};
use crate::exit;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use reqwest::Method;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// List the bookies with their racks and groups
    #[command(alias = "ls")]
    List,
    /// Put a bookie in a rack and a group, also before its first start
    Set {
        /// Its id, as `list` prints it
        bookie: String,
        /// A name for the bookies that can fail together
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        rack: String,
        /// The group, which `hulse namespaces bookie-groups` can choose [default: the bookie's, or default]
        #[arg(long)]
        group: Option<String>,
    },
    /// Take a bookie out of its rack and its group
    Remove {
        /// Its id
        bookie: String,
    },
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    let path = |bookie: &str| segment(bookie).map(|it| format!("bookies/racks-info/{it}"));
    match command {
        Command::List => list(api),
        Command::Set {
            bookie,
            rack,
            group,
        } => {
            let groups = api.get("bookies/racks-info")?;
            let current = members(&groups).find(|(_, it)| it.get(&bookie).is_some());
            let group = group
                .as_ref()
                .or(current.map(|it| it.0))
                .map_or("default", String::as_str);
            let body =
                json!({"rack": rack, "hostname": current.map(|it| &it.1[&bookie]["hostname"])});
            let note = match has_started(&api.get("bookies/all")?, &bookie) {
                true => "",
                false => "; no bookie has started with this id yet",
            };
            api.send(
                Method::POST,
                &format!("{}?group={}", path(&bookie)?, segment(group)?),
                &body,
            )?;
            Ok(Report::done(format!(
                "put bookie {bookie} in rack {rack} and group {group}{note}"
            )))
        }
        Command::Remove { bookie } => {
            api.call(Method::DELETE, &path(&bookie)?)?;
            Ok(Report::done(format!("removed the rack of bookie {bookie}")))
        }
    }
}

/// Refuses a group without bookies, which could leave a namespace unable to write.
pub fn check_groups(api: &Api, list: &str) -> Result<()> {
    let (groups, known) = (api.get("bookies/racks-info")?, api.get("bookies/all")?);
    for name in list
        .split(',')
        .map(str::trim)
        .filter(|it| !["", "*"].contains(it))
    {
        if members(&groups[name]).next().is_none() {
            let text =
                format!("no bookie is in the group '{name}'; `hulse racks list` shows the groups");
            return Err(AdminError::new(exit::NOT_FOUND, text));
        }
        if !members(&groups[name]).any(|(id, _)| has_started(&known, id)) {
            tracing::warn!(
                "no bookie of the group '{name}' has started yet, which can block producers"
            );
        }
    }
    Ok(())
}

fn has_started(known: &Value, bookie: &str) -> bool {
    items(&known["bookies"])
        .iter()
        .any(|it| it["bookieId"] == bookie)
}

fn list(api: &Api) -> Result<Report> {
    let (groups, known) = (api.get("bookies/racks-info")?, api.get("bookies/all")?);
    let mut all = Vec::from_iter(members(&groups).flat_map(|(group, bookies)| {
        members(bookies)
            .map(move |(id, it)| json!({"bookie": id, "rack": it["rack"], "group": group}))
    }));
    for id in items(&known["bookies"]).iter().map(|it| &it["bookieId"]) {
        if !all.iter().any(|it| it["bookie"] == *id) {
            all.push(json!({"bookie": id, "rack": null, "group": null}));
        }
    }
    let rows = all
        .iter()
        .map(|it| ["bookie", "rack", "group"].map(|field| cell(&it[field])));
    Ok(Report::new(json!(all)).table(["BOOKIE", "RACK", "GROUP"], rows))
}
