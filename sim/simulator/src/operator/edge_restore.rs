//! Copies the edge broker's data directory and puts it back later, as the manual describes.

use super::servers::end;
use crate::deployment::{Site, stored_keys};
use crate::dice;
use crate::world::World;
use hulse_model::paths::NEXT_LEDGER_ID;
use hulse_reference_model::{Answer, Effect, RestoreLosses, Scope};
use std::time::Duration;
use tokio::time::sleep;

/// Returns `None` if a fault has the broker.
pub async fn run(world: &'static World, site: &'static Site) -> Option<()> {
    let broker = &site.machines[0];
    let held = broker.try_hold()?;
    broker.stop().await;
    let files = broker.back_up();
    // The directory does not include the offloaded objects, which the operator must keep too.
    let objects = (world.bucket.as_ref()).map(|bucket| bucket.back_up(&site.name()));
    let backup = world.now();
    trace!("the edge broker is backed up");
    drop(held);
    sleep(Duration::from_millis(500) + dice::millis(2000)).await;

    let held = broker.hold().await;
    end(broker).await;
    // An upload that is under way would otherwise land in the restored bucket.
    world.let_requests_arrive().await;
    broker.recover_disk();
    let used_until = highest_ledger(site).map_or(0, |ledger| ledger + 1);
    broker.restore(files);
    if let Some(objects) = objects {
        objects.restore();
    }
    world.restart_applications(site.number);
    let losses = RestoreLosses {
        reused_ledgers: Some(next_ledger(site)..used_until),
        ..RestoreLosses::default()
    };
    trace!("the edge broker is restored: {losses:?}");
    let (scope, effect) = (Scope::site(site.number), Effect::Restore { backup });
    let change = world.model(|model| model.begin_change(scope, effect));
    world.model(|model| model.see_restore_losses(change, losses));
    world.end_change(change, Answer::Done, false).await;
    drop(held);
    super::policies::remove_restored_rates(world, site.number).await;
    Some(())
}

/// The highest ledger that a log has had.
fn highest_ledger(site: &Site) -> Option<u64> {
    let keys = site.metadata_keys();
    let highest = stored_keys::lists(&keys).filter_map(|(_, list)| list.highest_ledger());
    highest.max().map(i64::cast_unsigned)
}

/// The id that the broker's next process gives its first ledger.
fn next_ledger(site: &Site) -> u64 {
    let keys = site.metadata_keys();
    let Some((_, counter)) = keys.iter().find(|(path, _)| path == NEXT_LEDGER_ID) else {
        return 0;
    };
    let counter = String::from_utf8_lossy(counter).parse();
    counter.expect("the counter is a number")
}
