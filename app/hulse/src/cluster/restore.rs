//! `hulse cluster accept-restore`: says what a restore has lost, and resumes the cluster.

use super::references::References;
use super::{Report, ledger_name};
use clap::Args;
use hulse_auto_recovery::restore::{self, Loss, Lost};
use hulse_auto_recovery::{Error, Settings, Store, ledger};
use serde_json::json;

/// The evidence in a restore key that an operator has written.
pub const DECLARED: &str = "an operator has said so";

/// Arguments of `hulse cluster accept-restore`.
#[derive(Args)]
pub struct Arguments {
    /// Only report. Losses in ledgers that were open at the backup are not found
    #[arg(long)]
    dry_run: bool,
    /// Go on even if bookies do not answer
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Runs the command. `pulsar` is the store of the topics.
pub async fn run(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    arguments: &Arguments,
) -> Result<Report, Error> {
    let evidence = restore::evidence(store).await?;
    let may_close = async |failures: &[String]| {
        if arguments.dry_run {
            return Ok(false);
        }
        if !failures.is_empty() && !arguments.force {
            return Err(Error::Failed(format!(
                "not all bookies answer ({}). Start them, or go on without them with --force",
                failures.join("; ")
            )));
        }
        restore::suspend(store, DECLARED, None).await?;
        Ok(true)
    };
    let mut survey = restore::survey(store, settings, may_close).await?;
    // BookKeeper's metadata may be in another store, which was not restored or from a later backup.
    let (listed, references) = (ledger::ids(store).await?, References::read(pulsar).await?);
    let missing = references.missing([store, pulsar], &listed).await?;
    survey
        .lost
        .extend(missing.into_iter().map(|(ledger, label)| Lost {
            ledger,
            label,
            loss: Loss::Deleted,
            entries: None,
        }));
    let mut next_ledger = None;
    if !arguments.dry_run {
        references.remove(pulsar, &survey.unusable()).await?;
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
        let (name, (_, text)) = (ledger_name(lost.ledger, &lost.label), describe(&lost.loss));
        lines.push(format!("  {name}: {entries}{text}"));
    }
    let unknown = survey.unlisted_bookies.iter().chain(&survey.failures);
    lines.extend(unknown.map(|bookie| format!("newer ledgers are not known on {bookie}")));
    lines.push(match next_ledger {
        Some(next) => format!(
            "the restore is accepted: the cluster resumes with ledger {next}, and the bookies \
             delete the ledgers that the metadata lacks"
        ),
        None => "nothing was changed".to_owned(),
    });
    let lost = survey.lost.iter().map(|it| {
        let (kind, message) = describe(&it.loss);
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
fn describe(loss: &Loss) -> (&'static str, String) {
    let (kind, text) = match loss {
        Loss::Newer => ("newer", "lost: written after the backup"),
        Loss::Deleted => ("deleted", "skipped: deleted after the backup"),
        Loss::Reused => ("reused", "lost: created after the restore with a used id"),
        Loss::Shortened => (
            "shortened",
            "lost: written to other bookies after the backup",
        ),
        Loss::EndUnknown => (
            "endUnknown",
            "its last entries may be lost: all its bookies have an older or a new disk",
        ),
        Loss::StillOpen(reason) => return ("stillOpen", format!("stays open for now: {reason}")),
    };
    (kind, text.to_owned())
}
