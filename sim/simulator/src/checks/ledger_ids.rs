//! Checks that a ledger id holds the confirmed entries of only one ledger.
//!
//! Between a rollback of the metadata store and its acceptance, an id can be given out again and
//! used on bookies that lack the older ledger. Then the rule holds for each bookie.

use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "ledger id used twice";

/// Tells ledgers apart by the number of their creation.
#[derive(Debug, Default)]
pub struct LedgerIds {
    creations: u64,
    /// By broker instance and ledger id: the creation, and whether the id had to be a new one.
    created: BTreeMap<(u32, i64), (u64, bool)>,
    /// By ledger id: the first creation with a stored entry.
    used: BTreeMap<i64, u64>,
    /// By bookie and ledger id.
    stored: BTreeMap<(usize, i64), u64>,
}

impl LedgerIds {
    /// Records that a broker has created a ledger.
    pub fn on_created(&mut self, instance: u32, ledger: i64, is_restore_unaccepted: bool) {
        self.creations += 1;
        let creation = (self.creations, !is_restore_unaccepted);
        self.created.insert((instance, ledger), creation);
    }

    /// Records that a bookie has confirmed an add of the ledger's writer.
    ///
    /// # Errors
    /// Another ledger has entries under the id.
    pub fn on_stored(
        &mut self,
        bookie: usize,
        instance: u32,
        ledger: i64,
    ) -> Result<(), Violation> {
        let (creation, must_be_new) = self.created[&(instance, ledger)];
        let first = *self.used.entry(ledger).or_insert(creation);
        let on_bookie = *self.stored.entry((bookie, ledger)).or_insert(creation);
        if on_bookie != creation || must_be_new && first < creation {
            let text = format!("bookie {bookie} stores broker {instance}'s ledger {ledger}");
            return Err(Violation::new(CHECK, text));
        }
        Ok(())
    }

    /// Records that a bookie has deleted its copy.
    pub fn on_collected(&mut self, bookie: usize, ledger: i64) {
        self.stored.remove(&(bookie, ledger));
    }
}
