//! `hulse cluster accept-restore`: says what a restore has lost, and resumes the cluster.

use super::reconcile;
use super::references::References;
use super::{Report, ledger_name};
use hulse_auto_recovery::restore::{self, Loss, Lost};
use hulse_auto_recovery::{Error, Settings, Store, ledger};
use serde_json::json;

/// How to accept a restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Only report.
    pub dry_run: bool,
    /// Go on even if bookies do not answer.
    pub force: bool,
}

/// Runs the command. `pulsar` is the store of the topics.
pub async fn run(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    options: Options,
) -> Result<Report, Error> {
    let evidence = restore::evidence(store).await?;
    if evidence.is_none() && !options.dry_run {
        let text = "the cluster is not suspended. If a backup was restored, run \
                    'hulse cluster begin-restore' first";
        return Err(Error::Failed(text.to_owned()));
    }
    let may_close = |failures: &[String]| {
        if options.dry_run {
            return Ok(false);
        }
        if !failures.is_empty() && !options.force {
            return Err(Error::Failed(format!(
                "not all bookies answer ({}). Start them. If they are lost, or were \
                 decommissioned after the backup, use --force",
                failures.join("; ")
            )));
        }
        Ok(true)
    };
    let mut survey = restore::survey(store, settings, reconcile::SCHEMA_LABEL, may_close).await?;
    let (listed, references) = (ledger::ids(store).await?, References::read(pulsar).await?);
    let (stores, is_dry_run) = ([store, pulsar], options.dry_run);
    let kept =
        reconcile::keep_newer_schemas(stores, &survey, &references, &listed, is_dry_run).await?;
    survey.lost.retain(|it| !kept.contains(&it.ledger));
    // BookKeeper's metadata may be in another store, which was not restored or from a later backup.
    let missing = references.missing(stores, &listed).await?;
    survey
        .lost
        .extend(missing.into_iter().map(|(ledger, label)| Lost {
            ledger,
            label,
            loss: Loss::Deleted,
            entries: None,
        }));
    let mut next_ledger = None;
    if !options.dry_run {
        reconcile::remove_lost(pulsar, &survey, &references).await?;
        next_ledger = Some(restore::accept(store, &survey).await?);
    }

    let mut lines = Vec::from_iter(
        evidence
            .iter()
            .map(|it| format!("the cluster was suspended: {it}")),
    );
    lines.push(format!("affected ledgers: {}", survey.lost.len()));
    for lost in &survey.lost {
        let entries = lost
            .entries
            .map_or(String::new(), |count| format!("{count} entries, "));
        let (name, (_, text)) = (ledger_name(lost.ledger, &lost.label), describe(lost));
        lines.push(format!("  {name}: {entries}{text}"));
    }
    let unlisted = survey.unlisted_bookies.iter();
    lines.extend(unlisted.map(|bookie| format!("{bookie} cannot list its newer ledgers")));
    lines.extend((survey.failures.iter()).map(|reason| format!("not examined: {reason}")));
    lines.push(match next_ledger {
        Some(next) => format!(
            "the restore is accepted: the cluster resumes with ledger {next}, and the bookies \
             delete the ledgers that the metadata lacks"
        ),
        None => "nothing was changed, and open ledgers were not examined".to_owned(),
    });
    let lost = survey.lost.iter().map(|it| {
        let (kind, message) = describe(it);
        json!({"id": it.ledger, "label": it.label, "kind": kind, "entries": it.entries, "message": message})
    });
    let json = json!({
        "accepted": next_ledger.is_some(),
        "evidence": evidence,
        "ledgers": Vec::from_iter(lost),
        "unlistedBookies": survey.unlisted_bookies,
        "failedBookies": survey.failures,
        "nextLedgerId": next_ledger,
    });
    Ok(Report {
        lines,
        json,
        is_success: true,
    })
}

/// A name for programs, and a text.
fn describe(lost: &Lost) -> (&'static str, String) {
    let (kind, text) = match &lost.loss {
        Loss::Newer => ("newer", "lost: written after the backup"),
        Loss::Deleted => ("deleted", "skipped: deleted after the backup"),
        Loss::Reused => ("reused", "lost: created after the restore with a used id"),
        Loss::Shortened if lost.label.starts_with("compactedTopic ") => (
            "shortened",
            "lost, and with them the whole compacted view and the keys that only it had",
        ),
        Loss::Shortened => (
            "shortened",
            "lost from its end: no bookie has the first of them",
        ),
        Loss::EndUnknown => (
            "endUnknown",
            "its last entries may be lost: its bookies are down or have an older or a new disk",
        ),
        Loss::StillOpen(reason) => return ("stillOpen", format!("stays open for now: {reason}")),
    };
    (kind, text.to_owned())
}
