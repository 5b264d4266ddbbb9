//! The commands that expect violations, and so show that the checks can fail.

use super::{Options, runner};
use crate::plan::Plan;
use crate::power_cuts::Syncs;
use crate::switches::{Kind, Switch};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// The seeds from which the kinds of sync are listed.
const LISTED_SEEDS: u64 = 30;

/// Syncs whose absence no seed reveals, each with the reason or the test that does.
const UNPROVEN_SYNCS: [(&str, &str); 5] = [
    (
        "sync_dir of the root (create reserve)",
        "a start creates a missing reserve again",
    ),
    (
        "sync_all log/segments/*.prep",
        "it only keeps the first commit into a segment from waiting for the whole file",
    ),
    (
        "sync_dir of the root (rename metadata.redb.new to metadata.redb)",
        "see directory_sync_is_necessary in hulse-metadata-store",
    ),
    (
        "sync_dir log (create log/MANIFEST.new)",
        "see the power_cuts test of hulse-bookie",
    ),
    (
        "sync_dir log (create log/METADATA_COMMITS)",
        "it is there for the manifest's rename; a start creates this file again",
    ),
];

/// One standalone broker with a seed's features, and power cuts as the only fault.
pub fn cuts(options: &Options, seed: u64, without: Option<String>) -> Plan {
    let mut switches = options.plan(seed).switches;
    let sites = [Switch::Cluster, Switch::Regions, Switch::EdgeLink];
    switches.retain(|it| matches!(it.kind(), Kind::Feature | Kind::Habit) && !sites.contains(it));
    Plan {
        cuts: Some(without.map_or(Syncs::All, Syncs::Without)),
        ..Plan::with(seed, switches)
    }
}

/// Returns whether each kind of sync is needed.
pub fn syncs(options: &Options) -> bool {
    let mut names = BTreeSet::new();
    let plans = (1..=LISTED_SEEDS).map(|seed| cuts(options, seed, None));
    runner::run_all(options.threads, plans, |_, outcome| {
        names.extend(outcome.syncs);
        ControlFlow::<()>::Continue(())
    });
    let mut are_needed = !names.is_empty();
    for name in names {
        if let Some((_, reason)) = UNPROVEN_SYNCS.iter().find(|it| it.0 == name) {
            println!("{name:76} not tried: {reason}");
            continue;
        }
        let plans = options
            .seeds()
            .map(|seed| cuts(options, seed, Some(name.clone())));
        let found = runner::find(options.threads, plans, |it| it.violation.is_some());
        match found.and_then(|(plan, outcome)| Some((plan.seed, outcome.violation?))) {
            Some((seed, violation)) => {
                println!("{name:76} seed {seed}: {:.90}", violation.to_string())
            }
            None => {
                println!("{name:76} NO FAILURE: the sync is unnecessary or the search is too weak");
                are_needed = false;
            }
        }
    }
    are_needed
}
