//! Judges a record. [`replay`] tells it to the reference model, and [`known`] names the causes of
//! the model's findings.

mod facts;
mod known;
mod replay;

use super::record::History;
use anyhow::{Result, bail};
use facts::Facts;
use hulse_reference_model::Finding;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// The model's name for a message that a subscription has not processed.
const LOST: &str = "message lost";
/// Replaces [`LOST`] if the message is still in the backlog.
const STALLED: &str = "message stalled";

pub struct Verdict {
    pub findings: Vec<Finding>,
    pub confirmed: u64,
    /// The confirmed messages whose loss nothing would have explained.
    pub held: u64,
}

/// How far the application has got at the end of a record.
pub enum Progress {
    Complete,
    /// Messages are missing, while a consumer is reconnecting or a transaction is open.
    Waiting,
    MissesExplained,
    MissesUnexplained,
}

pub fn progress(history: &History) -> Progress {
    let facts = Facts::of(history);
    let mut misses = replay::replay(history, &facts).take_findings();
    misses.retain(|finding| finding.check == LOST);
    if misses.is_empty() {
        Progress::Complete
    } else if facts.is_waiting() {
        Progress::Waiting
    } else if misses
        .iter()
        .all(|finding| known::explain(&facts, finding).is_some())
    {
        Progress::MissesExplained
    } else {
        Progress::MissesUnexplained
    }
}

pub fn judge(history: &History) -> Verdict {
    let facts = Facts::of(history);
    let mut model = replay::replay(history, &facts);
    let mut findings = model.take_findings();
    for finding in &mut findings {
        finding.known = known::explain(&facts, finding);
        if let (LOST, Some(subscription), Some(message)) =
            (finding.check, finding.subscription, finding.message)
            && facts.is_left_over(subscription, message)
        {
            finding.check = STALLED;
        }
    }
    let tally = model.tally();
    let excusable = model
        .promised_messages()
        .filter(|message| known::would_explain_loss(&facts, *message));
    let held = tally.held.saturating_sub(excusable.count() as u64);
    Verdict {
        findings,
        confirmed: tally.confirmed,
        held,
    }
}

impl Verdict {
    /// Fails with the first unexplained finding of each check.
    pub fn ensure_explained(&self, record: &Path) -> Result<()> {
        let mut by_check: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for finding in self
            .findings
            .iter()
            .filter(|finding| finding.known.is_none())
        {
            by_check
                .entry(finding.check)
                .or_default()
                .push(&finding.text);
        }
        if by_check.is_empty() {
            return Ok(());
        }
        let mut text = format!("see {}", record.display());
        for (check, texts) in by_check {
            write!(text, "\n    {check} ({}): {}", texts.len(), texts[0])?;
        }
        bail!(text)
    }
}

#[cfg(test)]
mod tests;
