//! Which pairs of switches have had an effect on the same topic in one run.

use crate::outcome::Outcome;
use crate::plan::Plan;
use crate::switches::{Kind, Switch, Switches};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Coverage(BTreeSet<(Switch, Switch)>);

impl Coverage {
    pub fn add(&mut self, outcome: &Outcome) {
        for on_one_topic in outcome.exercised.values() {
            self.0
                .extend(pairs(&Vec::from_iter(on_one_topic.iter().copied())));
        }
    }

    /// Habits count as features, and operations as faults.
    pub fn report(&self, all: &[Switch]) -> String {
        let is_feature = |it: Switch| matches!(it.kind(), Kind::Feature | Kind::Habit);
        let mut text = String::new();
        for (title, second_is_feature) in
            [("(feature, feature)", true), ("(feature, fault)", false)]
        {
            let of_kind =
                |(a, b): &(Switch, Switch)| is_feature(*a) && is_feature(*b) == second_is_feature;
            let possible = Vec::from_iter(pairs(all).filter(of_kind).filter(is_possible));
            let unseen = Vec::from_iter(possible.iter().filter(|it| !self.0.contains(it)));
            let (seen, count) = (possible.len() - unseen.len(), possible.len());
            let percent = 100.0 * seen as f64 / count.max(1) as f64;
            text += &format!("{title}: {seen} of {count} pairs exercised ({percent:.1}%)\n");
            for same_first in unseen.chunk_by(|a, b| a.0 == b.0) {
                let others = Vec::from_iter(same_first.iter().map(|it| it.1.to_string()));
                text += &format!("  never {} with {}\n", same_first[0].0, others.join(", "));
            }
        }
        text
    }
}

fn pairs(sorted: &[Switch]) -> impl Iterator<Item = (Switch, Switch)> {
    (0..sorted.len()).flat_map(move |at| sorted[at + 1..].iter().map(move |it| (sorted[at], *it)))
}

fn is_possible(&(a, b): &(Switch, Switch)) -> bool {
    let asked = Switches::from_iter(a.with_needed().chain(b.with_needed()));
    Plan::with(0, asked.clone()).switches == asked
}

#[cfg(test)]
mod tests;
