//! What a search has run and found.

use super::judge::Verdict;
use super::record::{Event, History};
use hulse_reference_model::Known;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Default)]
pub struct Summary {
    histories: usize,
    faults: usize,
    deliveries: usize,
    confirmed: u64,
    held: u64,
    known: BTreeMap<Known, Occurrences>,
}

#[derive(Default)]
struct Occurrences {
    findings: usize,
    seeds: BTreeSet<u64>,
}

impl Summary {
    pub fn add(&mut self, history: &History, verdict: &Verdict) {
        self.histories += 1;
        for event in history.events() {
            self.faults += usize::from(matches!(event, Event::Fault { .. }));
            self.deliveries += usize::from(matches!(event, Event::Received { .. }));
        }
        self.confirmed += verdict.confirmed;
        self.held += verdict.held;
        for known in verdict.findings.iter().filter_map(|finding| finding.known) {
            let occurrences = self.known.entry(known).or_default();
            occurrences.findings += 1;
            occurrences.seeds.insert(history.application.seed);
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary {
            histories,
            faults,
            deliveries,
            confirmed,
            held,
            ..
        } = *self;
        writeln!(
            out,
            "\n{histories} histories, {faults} faults, {deliveries} deliveries"
        )?;
        let percent = 100.0 * held as f64 / confirmed.max(1) as f64;
        writeln!(
            out,
            "{held} of {confirmed} confirmed messages ({percent:.1}%) were held to the full promise"
        )?;
        for (known, Occurrences { findings, seeds }) in &self.known {
            let kind = if known.is_pinned { "pin" } else { "exception" };
            if let Some(first) = seeds.first() {
                writeln!(
                    out,
                    "{kind} {known}: {findings} findings in {} seeds, first {first}\n    {}",
                    seeds.len(),
                    known.cause
                )?;
            }
        }
        Ok(())
    }
}
