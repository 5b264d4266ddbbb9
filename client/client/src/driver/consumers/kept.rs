//! The entries that an ordered subscription has kept. An earlier entry than the last is not always a
//! repeat: the broker leaves out what a transaction holds, and sends it after an abort.

use hulse_model::Position;
use std::collections::BTreeMap;

/// Beyond this number the first run is forgotten, and may be received twice.
const RUNS_MAX: usize = 4096;

/// The first and the last position of each run of consecutive entries.
#[derive(Debug, Default)]
pub(super) struct Kept(BTreeMap<Position, Position>);

impl Kept {
    pub fn contains(&self, position: Position) -> bool {
        let run = self.0.range(..=position).next_back();
        run.is_some_and(|(_, last)| position <= *last)
    }

    pub fn last(&self) -> Option<Position> {
        self.0.last_key_value().map(|(_, last)| *last)
    }

    pub fn insert(&mut self, position: Position) {
        match self.0.range_mut(..=position).next_back() {
            Some((_, last)) if position <= last.after() => *last = position.max(*last),
            _ => drop(self.0.insert(position, position)),
        }
        if self.0.len() > RUNS_MAX {
            self.0.pop_first();
        }
    }

    pub fn remove_up_to(&mut self, position: Position) {
        while let Some(run) = self.0.first_entry().filter(|it| *it.key() <= position) {
            let last = run.remove();
            self.0
                .extend((position < last).then(|| (position.after(), last)));
        }
    }
}
