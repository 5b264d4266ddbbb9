//! `hulse cluster status`, as JSON and as text.

pub mod risks;
mod single_loss;

use crate::hold;
use hulse_auto_recovery::bookies::{Bookies, State};
use hulse_auto_recovery::ledger::{Scan, StoredLedger};
use hulse_auto_recovery::marks::{self, Mark};
use hulse_auto_recovery::problems::{self, Problem};
use hulse_auto_recovery::{Election, Error, PlacementPolicy, Settings, Store, switches};
use hulse_model::paths::cluster::{BROKERS, LEADER, PROBLEMS};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The under-replicated ledgers that are shown; all are counted.
const LEDGERS_SHOWN_MAX: usize = 20;

/// Reads the state of the bookies from `store`, and that of the brokers from `pulsar`.
pub async fn read(
    store: &Store,
    pulsar: &Store,
    settings: &Settings,
    counts_ledgers: bool,
) -> Result<Value, Error> {
    let parse = |found: Option<(bytes::Bytes, _)>| {
        let value = found.and_then(|(value, _)| serde_json::from_slice(&value).ok());
        value.unwrap_or(Value::Null)
    };
    let leader = parse(pulsar.get(&pulsar.pulsar_path(LEADER)).await?);
    let (parent, mut brokers) = (pulsar.pulsar_path(BROKERS), Vec::new());
    let mut load_reports = Vec::new();
    for id in pulsar.children(&parent).await? {
        let report = parse(pulsar.get(&format!("{parent}/{id}")).await?);
        let urls = ["pulsarServiceUrl", "pulsarServiceUrlTls"].map(|key| report[key].as_str());
        brokers.push(json!({
            "id": id,
            "url": urls[0].or(urls[1]),
            "leader": leader["brokerId"] == id,
        }));
        load_reports.push(report);
    }
    let mut counts = BTreeMap::<String, u64>::new();
    let mut scan = Scan::new(store);
    while counts_ledgers && let Some(batch) = scan.next_batch().await? {
        let members = batch.iter().flat_map(StoredLedger::members).flatten();
        members.for_each(|id| *counts.entry(id).or_default() += 1);
    }
    let (known, mut bookies) = (Bookies::read(store).await?, Vec::new());
    let policies = PlacementPolicy::read_all(store).await?;
    let mut found = problems::blocking([store, pulsar], &known, &policies).await?;
    found.extend(problems::others(store, settings, &known).await?);
    let mut found = Vec::from_iter(found.iter().map(Problem::to_json));
    // If too few bookies are registered, every broker says so too.
    let lacks_bookies = |it: &Value| it["kind"] == "notEnoughBookies";
    let (parent, is_known) = (
        pulsar.pulsar_path(PROBLEMS),
        found.iter().any(lacks_bookies),
    );
    for id in pulsar.children(&parent).await? {
        let report = parse(pulsar.get(&format!("{parent}/{id}")).await?);
        let all = report.as_array().into_iter().flatten();
        found.extend(all.filter(|it| !is_known || !lacks_bookies(it)).map(|it| {
            let message = format!(
                "broker {id}: {}",
                it["message"].as_str().unwrap_or_default()
            );
            json!({"kind": it["kind"], "blocksWrites": it["blocksWrites"], "message": message})
        }));
    }
    for (id, bookie) in known.iter() {
        bookies.push(json!({
            "id": id,
            "state": match bookie.state {
                State::Writable => "writable",
                State::ReadOnly => "read-only",
                State::Down => "down",
            },
            "address": bookie.address.as_ref().map(ToString::to_string),
            "rack": bookie.rack,
            "decommissioning": bookie.is_decommissioning,
            "rebuilding": bookie.is_rebuilding,
            "ledgers": counts_ledgers.then(|| counts.get(id).copied().unwrap_or(0)),
        }));
    }
    let (marked, mut ledgers) = (marks::list(store).await?, Vec::new());
    for &ledger in marked.iter().take(LEDGERS_SHOWN_MAX) {
        let mark = Mark::read(store, ledger).await?;
        ledgers.extend(mark.map(|it| json!({"id": ledger, "bookies": it.bookies})));
    }
    Ok(json!({
        "brokers": brokers,
        "bookies": bookies,
        "autoRecovery": auto_recovery(store).await?,
        "underReplicated": {"count": marked.len(), "ledgers": ledgers},
        "holds": hold::status(pulsar, &load_reports, &policies).await?,
        "problems": found,
    }))
}

/// Reads the settings of auto-recovery and its auditor.
pub async fn auto_recovery(store: &Store) -> Result<Value, Error> {
    Ok(json!({
        "enabled": switches::is_enabled(store).await?,
        "auditor": Election::auditor(store).await?,
        "delaySeconds": switches::delay(store).await?.map(|(delay, _)| delay.as_secs()),
    }))
}

/// The result of [`auto_recovery`] as text.
pub fn auto_recovery_line(state: &Value) -> String {
    let switch = if state["enabled"] == true {
        "enabled"
    } else {
        "disabled"
    };
    let auditor = state["auditor"].as_str();
    let auditor = auditor.map_or("no auditor runs".to_owned(), |id| format!("auditor {id}"));
    let delay = state["delaySeconds"].as_u64();
    let delay = delay.map_or(String::new(), |seconds| format!(", delay {seconds} s"));
    format!("auto-recovery: {switch}, {auditor}{delay}")
}

/// The result of [`read`] as text.
pub fn lines(status: &Value) -> Vec<String> {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut lines = Vec::new();
    for (group, details, flags) in [
        ("brokers", &["url"][..], &["leader"][..]),
        (
            "bookies",
            &["state"][..],
            &["decommissioning", "rebuilding"][..],
        ),
    ] {
        let members = items(&status[group]);
        lines.push(format!("{group}: {}", members.len()));
        let width = members.iter().map(|it| text(&it["id"]).len()).max();
        for member in &members {
            let mut words: Vec<String> = details.iter().map(|key| text(&member[key])).collect();
            let set = flags.iter().filter(|flag| member[flag] == true);
            words.extend(set.map(ToString::to_string));
            words.extend(member["rack"].as_str().map(|rack| format!("rack {rack}")));
            words.extend(
                member["ledgers"]
                    .as_u64()
                    .map(|count| format!("{count} ledgers")),
            );
            let (id, width) = (text(&member["id"]), width.unwrap_or(0));
            lines.push(format!("  {id:width$}  {}", words.join(", ")));
        }
    }
    lines.push(auto_recovery_line(&status["autoRecovery"]));
    let marked = &status["underReplicated"];
    lines.push(format!("under-replicated ledgers: {}", marked["count"]));
    for ledger in items(&marked["ledgers"]) {
        let bookies: Vec<String> = items(&ledger["bookies"]).iter().map(text).collect();
        lines.push(format!("  {}  {}", ledger["id"], bookies.join(", ")));
    }
    if marked["count"].as_u64() > Some(LEDGERS_SHOWN_MAX as u64) {
        lines.push("  ...".to_owned());
    }
    if let Some(losses) = status.get("singleLosses") {
        lines.extend(single_loss::lines(losses));
    }
    lines.extend(hold::lines(&items(&status["holds"])));
    let problems = items(&status["problems"]);
    lines.push(format!("problems: {}", problems.len()));
    for problem in &problems {
        let is_blocking = problem["blocksWrites"] == true;
        let prefix = if is_blocking {
            "writes are blocked: "
        } else {
            ""
        };
        lines.push(format!("  {prefix}{}", text(&problem["message"])));
    }
    lines
}
