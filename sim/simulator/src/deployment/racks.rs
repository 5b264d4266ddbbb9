//! The racks that the operator gives the bookies, and the ensembles that they allow.

use super::{Role, Site, quorum};
use crate::plan::Plan;
use crate::switches::Switch;
use std::collections::BTreeSet;

/// `bookkeeperClientMinNumRacksPerWriteQuorum`.
const RACKS_MIN: usize = 2;

/// Whether brokers refuse a write quorum within one rack.
pub fn enforces_racks(plan: &Plan) -> bool {
    // Of three bookies in two racks, two neighbours share one.
    let is_possible = quorum(plan).ensemble == quorum(plan).write || plan.racks() > 2;
    plan.has(Switch::Racks) && is_possible && plan.choose("enforced racks", &[false, true])
}

/// The groups of `write` bookies that store the same entries.
pub fn write_sets(ensemble: &[String], write: u32) -> impl Iterator<Item = Vec<&String>> {
    (0..ensemble.len()).map(move |first| {
        let members = ensemble.iter().cycle().skip(first);
        members.take(write as usize).collect()
    })
}

impl Site {
    /// The number of racks that these bookies are in.
    pub fn count_racks<'a>(
        &self,
        plan: &Plan,
        bookies: impl IntoIterator<Item = &'a String>,
    ) -> usize {
        let all = self.all(Role::Bookie);
        let rack = |name: &String| {
            let index = all.iter().position(|bookie| bookie.name == *name);
            index.expect("ledgers name their site's bookies") % plan.racks()
        };
        BTreeSet::from_iter(bookies.into_iter().map(rack)).len()
    }

    /// Whether each entry has copies in two racks.
    pub fn spans_racks(&self, plan: &Plan, ensemble: &[String], write: u32) -> bool {
        write_sets(ensemble, write).all(|set| self.count_racks(plan, set) >= RACKS_MIN)
    }

    /// Whether topics go on with these bookies, while a further one is absent.
    pub fn can_write_without_one(&self, plan: &Plan, bookies: &[String]) -> bool {
        let quorum = quorum(plan);
        let has_ack_quorum = quorum.ack < quorum.write
            && bookies.len() >= quorum.ack as usize
            && (!enforces_racks(plan) || self.count_racks(plan, bookies) >= RACKS_MIN);
        has_ack_quorum || self.can_place_ledger(plan, bookies)
    }

    /// Whether these bookies are enough for a new ledger with all its copies.
    pub fn can_place_ledger(&self, plan: &Plan, bookies: &[String]) -> bool {
        let quorum = quorum(plan);
        // In a striped ensemble of three, any two bookies form a write quorum.
        let racks_needed = if quorum.write < quorum.ensemble {
            quorum.ensemble as usize
        } else {
            RACKS_MIN
        };
        bookies.len() >= quorum.ensemble as usize
            && (!enforces_racks(plan) || self.count_racks(plan, bookies) >= racks_needed)
    }
}
