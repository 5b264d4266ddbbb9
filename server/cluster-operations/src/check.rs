//! `hulse cluster check`: compares the topics with the ledgers, and the ledgers with the bookies.

use super::references::References;
use super::{Report, ledger_name, subject};
use hulse_auto_recovery::check::{self, Damage, Progress};
use hulse_auto_recovery::ledger::StoredLedger;
use hulse_auto_recovery::{Error, Settings, Store};
use serde_json::{Value, json};

/// The orphaned ledgers of each kind that the text shows; the JSON has all.
const ORPHANS_SHOWN_MAX: usize = 20;

/// Runs the check. `pulsar` is the store of the topics.
pub async fn run(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    repairs: bool,
    on_progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<Report, Error> {
    let found = check::run(store, settings, repairs, on_progress).await?;
    let references = References::read(pulsar).await?;
    let missing = references.missing([store, pulsar], &found.ledgers).await?;
    let (referenced, mut unreferenced) = (references.ledgers(), Vec::new());
    for &ledger in found.ledgers.iter().filter(|id| !referenced.contains(id)) {
        let stored = StoredLedger::read(store, ledger).await?;
        unreferenced.extend(stored.map(|stored| (ledger, stored.label())));
    }

    let mut lines = vec![describe_progress(found.progress)];
    for (title, all) in [("repaired", &found.repaired), ("damaged", &found.damaged)] {
        if repairs || title == "damaged" {
            lines.push(format!("{title} ledgers: {}", all.len()));
            lines.extend(all.iter().flat_map(describe_damage));
        }
    }
    lines.push(format!("missing ledgers: {}", missing.len()));
    lines.extend(
        (missing.iter()).map(|(ledger, path)| format!("  ledger {ledger}, which {path} needs")),
    );
    let on_bookies: Vec<_> = found
        .orphans
        .iter()
        .map(|it| (it.id, it.label.clone()))
        .collect();
    for (title, all) in [
        ("that no topic of this cluster refers to", &unreferenced),
        ("on bookies, left for garbage collection", &on_bookies),
    ] {
        lines.push(format!("orphaned ledgers {title}: {}", all.len()));
        let shown = all.iter().take(ORPHANS_SHOWN_MAX);
        lines.extend(shown.map(|(ledger, label)| format!("  {}", ledger_name(*ledger, label))));
        lines.extend((all.len() > ORPHANS_SHOWN_MAX).then(|| "  ...".to_owned()));
    }
    if !found.unlisted_bookies.is_empty() {
        let bookies = found.unlisted_bookies.join(", ");
        lines.push(format!("bookies that cannot list their ledgers: {bookies}"));
    }
    let is_intact = found.damaged.is_empty() && missing.is_empty();
    let json = json!({
        "intact": is_intact,
        "ledgers": found.progress.ledgers,
        "entries": found.progress.entries,
        "bytes": found.progress.bytes,
        "damaged": Vec::from_iter(found.damaged.iter().map(damage_json)),
        "repaired": Vec::from_iter(found.repaired.iter().map(damage_json)),
        "missing": Vec::from_iter(missing.iter().map(|(id, key)| json!({"id": id, "key": key}))),
        "unreferenced": Vec::from_iter(unreferenced.iter().map(|(id, label)| json!({"id": id, "label": subject(label)}))),
        "orphanedOnBookies": Vec::from_iter(found.orphans.iter().map(|it| {
            json!({"id": it.id, "label": subject(&it.label), "entries": it.entries, "bookies": it.bookies})
        })),
        "unlistedBookies": found.unlisted_bookies,
    });
    Ok(Report {
        lines,
        json,
        is_success: is_intact,
    })
}

/// How far a check has come, as text.
pub fn describe_progress(progress: Progress) -> String {
    let Progress {
        ledgers,
        total,
        entries,
        bytes,
    } = progress;
    let megabytes = bytes as f64 / 1e6;
    format!(
        "{ledgers} of {total} ledgers checked: {entries} entries, {megabytes:.1} MB in all copies"
    )
}

fn describe_damage(damage: &Damage) -> Vec<String> {
    let mut lines = vec![format!("  {}", ledger_name(damage.ledger, &damage.label))];
    let copies = damage.bookies.values();
    lines.extend(copies.map(|(count, reason)| format!("    bad copies: {count} ({reason})")));
    if damage.unreadable_entries > 0 {
        let count = damage.unreadable_entries;
        lines.push(format!(
            "    entries found readable on none of their bookies: {count}"
        ));
    }
    lines.extend(damage.error.iter().map(|error| format!("    {error}")));
    lines
}

fn damage_json(damage: &Damage) -> Value {
    let bookie = |(id, (entries, reason))| json!({"id": id, "entries": entries, "reason": reason});
    json!({
        "id": damage.ledger,
        "label": subject(&damage.label),
        "bookies": Vec::from_iter(damage.bookies.iter().map(|(id, it)| bookie((id, it.clone())))),
        "unreadableEntries": damage.unreadable_entries,
        "error": damage.error,
    })
}
