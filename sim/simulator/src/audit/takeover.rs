//! A takeover keeps all inherited data until it is finished, and leaves no ledger over afterwards.

use crate::deployment::Site;
use crate::deployment::stored_keys::{self, Ledger};
use crate::outcome;
use crate::world::World;
use hulse_model::paths::MANAGED_LEDGERS;
use std::collections::BTreeSet;
use std::time::Duration;

/// What the round trips of the first site have left.
#[derive(Default)]
pub struct Inherited {
    /// The ledgers with entries on the bookies, from the last takeover until its finish begins.
    pub held: BTreeSet<i64>,
    taken_at: Duration,
    /// The ledgers that were in use before a round trip, and not after it.
    replaced: BTreeSet<i64>,
    pub warnings: Vec<String>,
}

impl Inherited {
    /// Whether a hand-back has told the operator that this object stays.
    pub(super) fn has_reported(&self, path: &str) -> bool {
        let key = path.rsplit('/').next().unwrap_or_default();
        let text = format!("the obsolete object {} ", key.trim_end_matches("-index"));
        self.warnings.iter().any(|it| it.contains(&text))
    }
}

/// `used_before` is the result of [`used_ledgers`] before the hand-back.
pub fn see_takeover(world: &World, site: &Site, used_before: BTreeSet<i64>) {
    let mut inherited = world.inherited.borrow_mut();
    (inherited.held, inherited.taken_at) = (local_ledgers(site), world.now());
    let used = used_ledgers(site);
    inherited.replaced.extend(used_before.difference(&used));
}

pub fn check_hold(world: &World, site: &Site) {
    let inherited = world.inherited.borrow();
    if let Some(ledger) = inherited.held.difference(&local_ledgers(site)).next()
        && !world.model(|it| it.was_restored_since(site.number, inherited.taken_at))
    {
        outcome::fail("held data deleted", format!("ledger {ledger}"));
    }
}

/// Whether a conversion has written or replaced a ledger.
pub(super) fn is_converted(world: &World, site: &Site, ledger: &Ledger) -> bool {
    let is_replaced = site.number == 0 && world.inherited.borrow().replaced.contains(&ledger.id);
    is_replaced || ledger.label().starts_with("takeover ")
}

/// The ledgers that a ledger list or a cursor names.
pub fn used_ledgers(site: &Site) -> BTreeSet<i64> {
    let mut keys = site.metadata_keys();
    keys.retain(|(path, _)| path.starts_with(MANAGED_LEDGERS));
    stored_keys::listed_ledgers(&keys)
}

fn local_ledgers(site: &Site) -> BTreeSet<i64> {
    let keys = site.metadata_keys();
    let all = stored_keys::lists(&keys).flat_map(|(_, list)| list.ledgers);
    all.filter(|it| it.entries > 0 && it.is_local())
        .map(|it| it.ledger)
        .collect()
}
