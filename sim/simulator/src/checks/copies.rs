//! Checks that an entry is confirmed only after an ack quorum of the bookies that its ledger names
//! has stored it. An answer from another bookie must not count.

use crate::violation::Violation;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "confirmed without its copies";

/// The bookies that have stored each entry, by ledger and entry.
#[derive(Debug, Default)]
pub struct Copies(BTreeMap<(i64, i64), Vec<String>>);

impl Copies {
    /// Records that a bookie has stored a writer's add.
    pub fn on_stored(&mut self, key: (i64, i64), bookie: &str) {
        self.0.entry(key).or_default().push(bookie.to_owned());
    }

    /// Checks an entry of an open ledger that its writer has confirmed.
    ///
    /// # Errors
    /// Too few bookies of its ensemble have stored it.
    pub fn check(&self, key: (i64, i64), ledger: &LedgerMetadataFormat) -> Result<(), Violation> {
        let fragment = ledger.segment.iter().rfind(|it| it.first_entry_id <= key.1);
        let ensemble = &fragment.expect("the first starts at 0").ensemble_member;
        let holders = self.0.get(&key).map_or(&[][..], Vec::as_slice);
        let copies = ensemble.iter().filter(|it| holders.contains(it)).count();
        if copies < metadata::quorum(ledger).ack as usize {
            let text = format!("{key:?} belongs on {ensemble:?}, but is on {holders:?}");
            return Err(Violation::new(CHECK, text));
        }
        Ok(())
    }
}
