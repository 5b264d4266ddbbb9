//! A takeover keeps all inherited data until it is finished, and leaves no ledger over afterwards.

use crate::deployment::Site;
use crate::exceptions;
use crate::outcome;
use crate::world::World;
use hulse_bookkeeper_wire::metadata;
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths::ledgers::{PathKind, path_kind};
use hulse_model::paths::{MANAGED_LEDGERS, topic_of_log};
use hulse_reference_model::Known;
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
    /// The ledgers that were in use before or after one.
    used: BTreeSet<i64>,
    /// When each `finish` began.
    pub finishes: Vec<Duration>,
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
    inherited.used.extend(used_before.union(&used));
}

pub fn check_hold(world: &World, site: &Site) {
    let inherited = world.inherited.borrow();
    if let Some(ledger) = inherited.held.difference(&local_ledgers(site)).next()
        && !world.model(|it| it.was_restored_since(site.number, inherited.taken_at))
    {
        outcome::fail("held data deleted", format!("ledger {ledger}"));
    }
}

/// The ledgers that a conversion has written or replaced, and that no topic uses.
pub(super) fn find_leftovers(world: &World, site: &Site) -> Vec<(String, Option<Known>)> {
    let (inherited, used) = (world.inherited.borrow(), used_ledgers(site));
    let is_restored = world.model(|it| it.was_restored(site.number));
    let is_undone = |at: &Duration| world.model(|it| it.was_rolled_back(site.number, *at));
    let lacks_journal = inherited.finishes.iter().any(is_undone);
    let leftover = |(path, value): (String, bytes::Bytes)| {
        let PathKind::Ledger(id) = path_kind(&path) else {
            return None;
        };
        let label = metadata::label(&metadata::decode(&value).ok()?);
        let is_replaced = site.number == 0 && inherited.replaced.contains(&id);
        let is_left = (is_replaced || label.starts_with("takeover ")) && !used.contains(&id);
        // A restore brings such a ledger back into use, and may then drop its cursor.
        let known =
            (is_restored && inherited.used.contains(&id)).then_some(exceptions::ORPHAN_LEDGER);
        let known = known.or(lacks_journal.then_some(exceptions::LEFTOVER_AFTER_RESTORE));
        is_left.then(|| {
            (
                format!("the ledger {id} ({label}), left over by a conversion"),
                known,
            )
        })
    };
    site.metadata_keys()
        .into_iter()
        .filter_map(leftover)
        .collect()
}

/// The ledgers that a ledger list or a cursor names.
pub fn used_ledgers(site: &Site) -> BTreeSet<i64> {
    let mut all = BTreeSet::from_iter(lists(site).iter().flat_map(LedgerList::all_ledgers));
    for (path, value) in site.metadata_keys() {
        let is_cursor = path.starts_with(MANAGED_LEDGERS) && topic_of_log(&path).is_none();
        match CursorNode::decode(&value).ok().filter(|_| is_cursor) {
            Some(CursorNode::Removed { ledgers }) => all.extend(ledgers),
            Some(CursorNode::Inline { previous, .. }) => all.extend(previous),
            Some(CursorNode::InLedger {
                ledger, previous, ..
            }) => all.extend(previous.into_iter().chain([ledger])),
            None => {}
        }
    }
    all
}

fn local_ledgers(site: &Site) -> BTreeSet<i64> {
    let all = lists(site).into_iter().flat_map(|it| it.ledgers);
    all.filter(|it| it.entries > 0 && it.is_local())
        .map(|it| it.ledger)
        .collect()
}

fn lists(site: &Site) -> Vec<LedgerList> {
    let all = site.metadata_keys().into_iter();
    all.filter(|it| topic_of_log(&it.0).is_some())
        .flat_map(|it| LedgerList::decode(&it.1))
        .collect()
}
