//! Removes a bookie from its cluster, also one that the cluster cannot do without.

use super::servers::{REPAIR_SECONDS, begin_damage};
use crate::deployment::{Machine, Role, Site, quorum, stored_keys};
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use hulse_auto_recovery::decommission;
use hulse_model::paths::ledgers::ROOT;
use std::collections::BTreeSet;

/// How long the operator repeats the command for a bookie that the cluster can spare.
const PATIENCE_SECONDS: u64 = 20;

/// Returns `None` unless the bookie was removed.
pub async fn run(world: &'static World, site: &Site, bookie: &Machine) -> Option<()> {
    if bookie.is_retired() {
        return None;
    }
    let _damage = begin_damage(world, site)?;
    // The bookie may be down, as if it were lost for good.
    let mut _held = None;
    if dice::one_in(2) {
        _held = Some(bookie.try_hold()?);
        bookie.kill();
    }
    remove(world, site, bookie).await
}

/// Repeats the command, and cancels it if it keeps failing.
pub async fn remove(world: &'static World, site: &Site, bookie: &Machine) -> Option<()> {
    let is_needed = is_needed(world, site, bookie);
    let patience = if is_needed { 0 } else { PATIENCE_SECONDS };
    if (eventually(patience, async || attempt(world, site, bookie).await).await).is_err() {
        let cancel = async || {
            let cancel = async |store: &_, _: &_| decommission::cancel(store, &bookie.name).await;
            match site.command(cancel).await {
                Err(error) if has_cookie(site, bookie) => Err(error),
                _ => Ok(()),
            }
        };
        if let Err(error) = eventually(REPAIR_SECONDS, cancel).await {
            outcome::fail("cannot cancel a decommissioning", error.to_string());
        }
        // Without a cookie, an attempt whose answer was lost has succeeded.
        if has_cookie(site, bookie) {
            return None;
        }
    }
    bookie.retire();
    bookie.stop().await;
    if is_needed {
        let others = others(site, bookie);
        let text = format!("{} is removed, and only {others:?} are left", bookie.name);
        outcome::fail("needed bookie decommissioned", text);
    }
    Some(())
}

/// Runs the command, which must refuse if a ledger shows that too few bookies would be left.
async fn attempt(world: &'static World, site: &Site, bookie: &Machine) -> Result<(), ()> {
    faults::provoke(world, site.number);
    let server = site.metadata.as_ref().expect("the site is a cluster");
    let (name, left) = (&bookie.name, others(site, bookie).len() as u32);
    let has_enough = left >= quorum(&world.plan).ensemble;
    let immovable_ledgers = || {
        if has_enough {
            return BTreeSet::new();
        }
        stored_keys::ledgers(&server.keys())
            .filter(|ledger| ledger.names(name) && ledger.quorum().ensemble > left)
            .map(|ledger| ledger.id)
            .collect()
    };
    let before = immovable_ledgers();
    let mut on_progress = |_| {
        if let Some(ledger) = immovable_ledgers().intersection(&before).next() {
            let text = format!("{name} is being removed, although ledger {ledger} needs it");
            outcome::fail("needed bookie decommissioned", text);
        }
    };
    let run = async |store: &_, settings: &_| {
        decommission::run(store, settings, name, &mut on_progress).await
    };
    let result = site.command(run).await;
    result.map_err(|error| trace!("decommissioning {name}: {error}"))
}

/// Whether no ledger could be created without this bookie.
pub fn is_needed(world: &World, site: &Site, bookie: &Machine) -> bool {
    !site.can_place_ledger(&world.plan, &others(site, bookie))
}

/// The bookies that would be left.
fn others(site: &Site, bookie: &Machine) -> Vec<String> {
    let mut all = site.all(Role::Bookie);
    all.retain(|other| other.name != bookie.name && !other.is_retired());
    Vec::from_iter(all.into_iter().map(|other| other.name.clone()))
}

fn has_cookie(site: &Site, bookie: &Machine) -> bool {
    let path = format!("{ROOT}/cookies/{}", bookie.name);
    (site.metadata.as_ref()).is_some_and(|server| server.version(&path).is_some())
}
