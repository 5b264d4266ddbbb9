//! Sums up the outcomes of a search.

use super::Options;
use super::coverage::Coverage;
use crate::outcome::Outcome;
use crate::switches::Switch;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

#[derive(Default)]
pub struct Summary {
    seeds: u64,
    failures: u64,
    counts: BTreeMap<String, u64>,
    held: u64,
    excused: BTreeMap<String, u64>,
    /// By the name of the pin or exception.
    known: BTreeMap<String, Occurrences>,
    coverage: Coverage,
    syncs: BTreeSet<String>,
}

struct Occurrences {
    is_pinned: bool,
    first_seed: u64,
    seeds: u64,
}

impl Summary {
    pub fn add(&mut self, seed: u64, outcome: &Outcome) {
        self.seeds += 1;
        self.syncs.extend(outcome.syncs.iter().cloned());
        self.failures += u64::from(outcome.violation.is_some());
        self.held += outcome.held;
        add_counts(&mut self.counts, &outcome.counts);
        add_counts(&mut self.excused, &outcome.excused);
        for (name, explained) in &outcome.known {
            let occurrences = self.known.entry(name.clone()).or_insert(Occurrences {
                is_pinned: explained.is_pinned,
                first_seed: seed,
                seeds: 0,
            });
            occurrences.first_seed = occurrences.first_seed.min(seed);
            occurrences.seeds += 1;
        }
        if outcome.violation.is_none() {
            self.coverage.add(outcome);
        }
    }

    pub fn has_failures(&self) -> bool {
        self.failures > 0
    }

    pub fn syncs(&self) -> &BTreeSet<String> {
        &self.syncs
    }

    /// Returns whether every seed has passed, and the search was as strict as the options demand.
    pub fn print(&self, options: &Options, started: Instant) -> bool {
        println!(
            "{} seeds in {:.0?}: {}",
            self.seeds,
            started.elapsed(),
            list(&self.counts)
        );
        let confirmed = self.held + self.excused.values().sum::<u64>();
        let percent = 100.0 * self.held as f64 / confirmed.max(1) as f64;
        println!(
            "held to the full promise: {} of {confirmed} confirmed messages ({percent:.1}%)",
            self.held
        );
        if !self.excused.is_empty() {
            println!("  the others, by excuse: {}", list(&self.excused));
        }
        for (name, found) in &self.known {
            let kind = if found.is_pinned { "pin" } else { "exception" };
            println!(
                "  {kind:9} {name:36} in {} seeds, first in seed {}",
                found.seeds, found.first_seed
            );
        }
        if options.coverage {
            print!("{}", self.coverage.report(Switch::ALL));
        }
        let mut is_success = !self.has_failures();
        if percent < f64::from(options.min_held) {
            println!(
                "SEARCH TOO WEAK: fewer than {}% were held to the full promise",
                options.min_held
            );
            is_success = false;
        }
        for name in options.expect.iter().chain(&options.fail_on) {
            if !self.known.contains_key(name) && !self.has_failures() {
                println!(
                    "SEARCH TOO WEAK: no seed has met {name}; it is misspelt, fixed, or rarer than that"
                );
                is_success = false;
            }
        }
        println!(
            "simulator: {} passed, {} failed",
            self.seeds - self.failures,
            self.failures
        );
        is_success
    }
}

fn add_counts(sums: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>) {
    for (what, count) in counts {
        *sums.entry(what.clone()).or_default() += count;
    }
}

fn list(counts: &BTreeMap<String, u64>) -> String {
    Vec::from_iter(counts.iter().map(|(what, count)| format!("{count} {what}"))).join(", ")
}
