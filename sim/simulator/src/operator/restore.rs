//! Backs the metadata store up, rolls it back later, and follows the manual.

mod losses;

use super::decommissioning;
use super::servers::{begin_damage, end, install_empty_disk};
use crate::client::DEAD_LETTER_TOPIC;
use crate::client::admin::call;
use crate::deployment::{Machine, MetadataServer, Role, Site, stored_keys};
use crate::switches::Switch;
use crate::world::{Phase, World, eventually};
use crate::{dice, exceptions, faults, outcome};
use futures_util::future::join_all;
use hulse_auto_recovery::restore;
use hulse_bookkeeper_wire::recovery_keys::generation_path;
use hulse_cluster_operations::restore::Options;
use hulse_model::paths::ledgers::ROOT;
use hulse_reference_model::{Answer, Effect, LedgerContents, LossCause, Scope, topic_name};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::sleep;

/// How long each step may take under faults.
const STEP_SECONDS: u64 = 90;

/// How long a bookie takes to record a change of its disk in the store.
const RECORDING: Duration = Duration::from_secs(1);

/// Faults that can keep bookies from writing to the store.
const STORE_FAULTS: [Switch; 4] = [
    Switch::MetadataTimeouts,
    Switch::MetadataPartitions,
    Switch::MetadataStalls,
    Switch::FullMetadataStore,
];

struct Backup {
    world: &'static World,
    site: &'static Site,
    server: &'static MetadataServer,
    taken_at: Duration,
    /// The versions of the bookies' generations in it.
    generations: Vec<Option<i64>>,
}

/// Restores once or twice in a run.
pub async fn run(world: &'static World, site: &'static Site) -> Option<()> {
    let server = site.metadata.as_ref()?;
    if world.model(|model| model.was_restored(site.number)) {
        return None;
    }
    let count = dice::pick(&[1, 1, 2]);
    for _ in 0..count {
        let maintenance = site.maintenance.lock().await;
        server.back_up();
        drop(maintenance);
        trace!("the metadata store is backed up");
        let backup = Backup {
            world,
            site,
            server,
            taken_at: world.now(),
            generations: generations(site, server),
        };
        // Within a second, a ledger that was being created could be collected as deleted.
        sleep(Duration::from_millis(1500) + dice::millis(7000 / count)).await;
        backup.restore().await;
        dice::pause(1000).await;
    }
    if count > 1 {
        outcome::count("second restores");
    }
    Some(())
}

impl Backup {
    async fn restore(&self) {
        let Backup {
            world,
            site,
            server,
            ..
        } = *self;
        let _maintenance = site.maintenance.lock().await;
        let damage = if world.has(Switch::LostBookies) {
            begin_damage(world, site)
        } else {
            None
        };
        // Apache's bookies do not notice a restore, and neither do lost ones.
        let is_live = !world.has(Switch::ApacheBookies) && damage.is_none() && dice::one_in(2);
        let (mut brokers, mut bookies) = (Vec::new(), Vec::new());
        if !is_live {
            brokers = hold_all(site, Role::Broker).await;
            bookies = hold_all(site, Role::Bookie).await;
            join_all(site.machines.iter().map(end)).await;
        }
        let lost = if damage.is_some() {
            lose_bookies(site)
        } else {
            Vec::new()
        };

        let effect = Effect::Restore {
            backup: self.taken_at,
        };
        let change = world.model(|model| model.begin_change(Scope::site(site.number), effect));
        let is_recorded = generations(site, server) != self.generations;
        let before = server.keys();
        server.roll_back();
        trace!("the metadata store is rolled back");
        let mut losses = losses::expect(world, site, &before, &lost);
        losses.is_live = is_live;
        world.model(|model| model.see_restore_losses(change, losses.clone()));

        if !is_live || !self.is_noticed(is_recorded).await {
            self.begin().await;
        }
        drop(bookies);
        let previewed_at = world.now();
        let preview = self.accept(true).await.unwrap_or_default();
        let report = (eventually(STEP_SECONDS, async || self.accept(false).await).await)
            .unwrap_or_else(|error| outcome::fail("cannot accept a restore", error.to_string()));
        // The dry run also keeps unconfirmed entries, which a replaced disk may have had alone.
        let has_same_disks = !site
            .disturbances
            .overlaps(&[Switch::DiskReplacement], previewed_at..world.now());
        let is_comparable = !is_live && has_same_disks && preview["failedBookies"] == json!([]);
        if is_comparable && !report.is_null() {
            check_report(&preview, &report);
        }
        if !report.is_null() {
            losses::add_report(&mut losses, &report, site);
        }
        world.model(|model| model.see_restore_losses(change, losses.clone()));
        server.see_acceptance();
        server.delete_backup();
        if world.has(Switch::ApacheBookies) {
            // Their auto-recovery cannot fetch the entries that have moved since the backup. The final check
            // repeats this if a fault has hindered it.
            _ = super::check_ledgers(site, true).await;
        }

        drop(brokers);
        super::takeover::after_restore(site).await;
        // Brokers that were running learn of the acceptance a moment later.
        world.end_change(change, Answer::Done, is_live).await;
        replace_lost(world, site, &lost).await;
        for ledger in losses.ledgers {
            let topic = match ledger.contents {
                LedgerContents::Schema(topic) => topic_name(topic),
                LedgerContents::DeadLetterSchema => DEAD_LETTER_TOPIC.to_owned(),
                _ => continue,
            };
            if ledger.cause == LossCause::Reported {
                delete_lost_schema(world, site, &topic, ledger.id.cast_signed()).await;
            }
        }
        // The schema of a deleted topic is reported so if a bookie that cannot deny its ledger is lost.
        for ledger in report["ledgers"].as_array().into_iter().flatten() {
            let label = ledger["label"].as_str().unwrap_or_default();
            if let (Some(topic), Some(id)) =
                (label.strip_prefix("schemaId "), ledger["id"].as_i64())
                && ledger["kind"] == "shortened"
            {
                delete_lost_schema(world, site, topic, id).await;
            }
        }
        super::policies::remove_restored_rates(world, site.number).await;
        dice::pause(2000).await;
        self.finish().await;
        if world.has(Switch::BitFlips) {
            tokio::task::spawn_local(give_up_returned_damage(world, site, server));
        }
    }

    /// `hulse cluster finish-restore`.
    async fn finish(&self) {
        let finish = async |store: &_, _: &_| {
            hulse_cluster_operations::hold::finish([store, store], &[]).await
        };
        if let Err(error) = eventually(STEP_SECONDS, async || self.site.command(finish).await).await
        {
            outcome::fail("cannot finish a restore", error.to_string());
        }
    }

    /// Whether the running cluster suspends itself, as it must if bookies have newer entries.
    /// `is_recorded` tells whether any bookie had raised its generation since the backup.
    async fn is_noticed(&self, is_recorded: bool) -> bool {
        let Backup { world, site, .. } = *self;
        let changes = self.taken_at + RECORDING..world.now() - RECORDING;
        let has_newer = world.model(|model| model.has_stored(site.number, changes.clone()));
        let could_not_record = !is_recorded
            && site
                .disturbances
                .overlaps(&STORE_FAULTS, self.taken_at..world.now());
        let is_suspended = async || {
            let evidence = site.command(async |store, _| restore::evidence(store).await);
            evidence.await.ok().flatten().ok_or(())
        };
        let seconds = if has_newer && !could_not_record {
            STEP_SECONDS
        } else {
            3
        };
        let is_noticed = eventually(seconds, is_suspended).await.is_ok();
        if has_newer && !is_noticed {
            let text = format!("bookies have entries of {changes:?}");
            let known = could_not_record.then_some(exceptions::UNNOTICED_RESTORE);
            outcome::violated("restore not noticed", text, known);
        }
        is_noticed
    }

    /// `hulse cluster begin-restore`.
    async fn begin(&self) {
        let suspend = async |store: &_, _: &_| restore::suspend(store, "begin-restore", None).await;
        if let Err(error) =
            eventually(STEP_SECONDS, async || self.site.command(suspend).await).await
        {
            outcome::fail("cannot begin a restore", error.to_string());
        }
    }

    /// The report of `hulse cluster accept-restore`. It is null if an attempt whose answer was lost has
    /// succeeded.
    async fn accept(&self, dry_run: bool) -> Result<Value, hulse_auto_recovery::Error> {
        dice::pause(1000).await;
        faults::provoke(self.world, self.site.number);
        let retired = self
            .site
            .machines
            .iter()
            .filter(|bookie| bookie.is_retired());
        let lost = &Vec::from_iter(retired.map(|bookie| bookie.name.clone()));
        let options = Options {
            dry_run,
            lost,
            force: false,
        };
        let accept = async |store: &_, settings: &_| {
            if restore::evidence(store).await?.is_none() {
                return Ok(Value::Null);
            }
            let report =
                hulse_cluster_operations::restore::run([store, store], settings, options).await?;
            trace!("accept-restore: {}", report.json);
            Ok(report.json)
        };
        let report = self.site.command(accept).await;
        report.inspect_err(|error| trace!("accept-restore: {error}"))
    }
}

fn generations(site: &Site, server: &MetadataServer) -> Vec<Option<i64>> {
    let bookies = site.all(Role::Bookie).into_iter();
    Vec::from_iter(bookies.map(|bookie| server.version(&generation_path(ROOT, &bookie.name))))
}

async fn hold_all(site: &Site, role: Role) -> Vec<MutexGuard<'_, ()>> {
    let mut held = Vec::new();
    for machine in site.all(role) {
        held.push(machine.hold().await);
    }
    held
}

/// Mostly loses one bookie, which must cost no message. At least one is left.
fn lose_bookies(site: &Site) -> Vec<&Machine> {
    let mut bookies = site.all(Role::Bookie);
    let count = dice::pick(&[1, 1, 2]).min(bookies.len() - 1);
    let lost = Vec::from_iter((0..count).map(|_| bookies.remove(dice::below(bookies.len()))));
    for bookie in &lost {
        trace!("{} is lost", bookie.name);
        bookie.retire();
    }
    outcome::exercised(Switch::LostBookies);
    lost
}

/// Decommissions the lost bookies. Those that the cluster needs come back with an empty disk.
async fn replace_lost(world: &'static World, site: &'static Site, lost: &[&'static Machine]) {
    for bookie in lost {
        if decommissioning::is_needed(world, site, bookie)
            || decommissioning::remove(world, site, bookie).await.is_none()
        {
            install_empty_disk(site, bookie).await;
            bookie.reinstate();
        }
    }
}

/// A ledger may be deleted before its damaged copy is repaired. If a restore brings it back when only that copy
/// is left, the manual has the operator give up the entry. That excuses no message.
async fn give_up_returned_damage(
    world: &'static World,
    site: &'static Site,
    server: &'static MetadataServer,
) {
    let was_deleted = |ledger: i64| {
        server.history(|history| {
            let mut undone = history.writes().iter().filter(|it| history.is_undone(it));
            undone.any(|write| write.deleted_ledger() == Some(ledger))
        })
    };
    let check = async |store: &_, settings: &_| {
        hulse_cluster_operations::check::run([store, store], settings, false, &mut |_| {}).await
    };
    loop {
        sleep(Duration::from_secs(3)).await;
        if world.phase() == Phase::Faults {
            continue;
        }
        let Ok(report) = site.command(check).await else {
            continue;
        };
        if report.is_success {
            return;
        }
        let mut damaged = report.json["damaged"].as_array().into_iter().flatten();
        let has_returned = damaged.any(|ledger| {
            let has_bad_copy = ledger["bookies"].to_string().contains("I/O error");
            ledger["unreadableEntries"] != 0
                && has_bad_copy
                && ledger["id"].as_i64().is_some_and(was_deleted)
        });
        let request = "POST brokers/configuration/autoSkipNonRecoverableData/true";
        if has_returned
            && (call(world, site.number, request, Value::Null).await)
                .accept(&[])
                .is_ok()
        {
            return;
        }
    }
}

/// A schema that has lost all its versions still lists them, and refuses producers until it is deleted.
async fn delete_lost_schema(world: &'static World, site: &'static Site, topic: &str, ledger: i64) {
    let request = format!("DELETE schemas/{topic}/schema?force=true");
    let delete = async || {
        let keys = site.metadata_keys();
        let exists = stored_keys::ledgers(&keys).any(|found| found.id == ledger);
        if !exists && stored_keys::listed_ledgers(&keys).contains(&ledger) {
            let answer = call(world, site.number, &request, Value::Null).await;
            if let Err(error) = answer.accept(&[]) {
                // The backup may be from before the end of a takeover.
                if error.contains("until 'hulse takeover finish'") {
                    super::takeover::end_hold(world, site).await;
                }
                return Err(error);
            }
        }
        Ok(())
    };
    if let Err(error) = eventually(STEP_SECONDS, delete).await {
        outcome::fail("cannot delete", error);
    }
}

/// However many attempts it took, the report has every ledger of entries that the dry run had.
fn check_report(preview: &Value, report: &Value) {
    let ledgers = |report: &Value| {
        let all = ["ledgers", "kept"]
            .into_iter()
            .filter_map(|it| report[it].as_array())
            .flatten();
        let is_entries =
            |label: &str| label.starts_with("managed-ledger") && !label.contains(", cursor");
        let entries = all.filter(|it| it["label"].as_str().is_some_and(is_entries));
        BTreeSet::from_iter(entries.filter_map(|it| it["id"].as_i64()))
    };
    if !ledgers(preview).is_subset(&ledgers(report)) {
        outcome::violated(
            "loss not reported",
            format!("{preview} became {report}"),
            None,
        );
    }
}
