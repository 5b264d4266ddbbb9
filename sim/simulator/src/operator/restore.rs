//! Backs the metadata store up, rolls it back later, and follows the manual.

use super::servers::end;
use crate::deployment::{Role, Site};
use crate::exceptions;
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use futures_util::future::join_all;
use hulse_auto_recovery::restore;
use hulse_bookkeeper_wire::recovery_keys::generation_path;
use hulse_cluster::restore::Options;
use hulse_model::paths::ledgers::ROOT;
use hulse_reference_model::{Answer, Effect, Scope};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// How long each step may take under faults.
const STEP_SECONDS: u64 = 90;

/// Faults that can keep bookies from writing to the store.
const STORE_FAULTS: [Switch; 4] = [
    Switch::MetadataTimeouts,
    Switch::MetadataPartitions,
    Switch::MetadataStalls,
    Switch::FullMetadataStore,
];

/// Does it once in a run.
pub async fn run(world: &'static World, site: &'static Site) -> Option<()> {
    let server = site
        .metadata
        .as_ref()
        .filter(|_| !world.model(|it| it.was_restored(site.number)))?;
    let maintenance = site.maintenance.lock().await;
    server.back_up();
    drop(maintenance);
    let generations = || {
        let bookies = site.all(Role::Bookie).into_iter();
        Vec::from_iter(bookies.map(|it| server.version(&generation_path(ROOT, &it.name))))
    };
    let (backup, saved_generations) = (world.now(), generations());
    trace!("the metadata store is backed up");
    // Within a second, a ledger that was being created could be collected as deleted.
    sleep(Duration::from_millis(1500) + dice::millis(7000)).await;
    let _maintenance = site.maintenance.lock().await;
    // Apache's bookies do not notice a restore.
    let is_stopped = world.has(Switch::ApacheBookies) || dice::one_in(2);
    let (mut brokers, mut bookies) = (Vec::new(), Vec::new());
    for machine in site.machines.iter().filter(|_| is_stopped) {
        let held = if machine.role == Role::Broker {
            &mut brokers
        } else {
            &mut bookies
        };
        held.push(machine.hold().await);
    }
    join_all(site.machines.iter().filter(|_| is_stopped).map(end)).await;
    let change =
        world.model(|it| it.begin_change(Scope::site(site.number), Effect::Restore { backup }));
    let is_unrecorded = generations() == saved_generations && world.plan.has_any(&STORE_FAULTS);
    server.roll_back();
    trace!("the metadata store is rolled back");

    let is_suspended = async || {
        let evidence = site
            .command(async |store, _| restore::evidence(store).await)
            .await;
        evidence.ok().flatten().ok_or(())
    };
    // A bookie needs a second to record a change of its disk.
    let changes = backup + Duration::from_secs(1)..world.now() - Duration::from_secs(1);
    let must_notice = !is_stopped && world.model(|it| it.has_stored(site.number, changes));
    let is_noticed = !is_stopped
        && eventually(if must_notice { STEP_SECONDS } else { 3 }, is_suspended)
            .await
            .is_ok();
    if must_notice && !is_noticed {
        let text = "bookies have newer entries".to_owned();
        let known = is_unrecorded.then_some(exceptions::UNNOTICED_RESTORE);
        outcome::violated("restore not noticed", text, known);
    }
    if !is_noticed {
        let begin = async || {
            site.command(async |store, _| restore::suspend(store, "begin-restore", None).await)
                .await
        };
        (eventually(STEP_SECONDS, begin).await)
            .unwrap_or_else(|it| outcome::fail("cannot begin a restore", it.to_string()));
    }
    drop(bookies);
    let accept = async |dry_run| {
        dice::pause(1000).await;
        faults::provoke(world, site.number);
        let retired = site.machines.iter().filter(|it| it.is_retired());
        let lost = &Vec::from_iter(retired.map(|it| it.name.clone()));
        let options = Options {
            dry_run,
            lost,
            force: false,
        };
        let accept = async |store: &_, settings: &_| match restore::evidence(store).await? {
            // An attempt whose answer was lost has succeeded.
            None => Ok(Value::Null),
            Some(_) => Ok(
                hulse_cluster::restore::run([store, store], settings, options)
                    .await?
                    .json,
            ),
        };
        let report: Result<_, hulse_auto_recovery::Error> = site.command(accept).await;
        trace!("accept-restore: {report:?}");
        report
    };
    let preview = accept(true).await.unwrap_or_default();
    let report = (eventually(STEP_SECONDS, async || accept(false).await).await)
        .unwrap_or_else(|it| outcome::fail("cannot accept a restore", it.to_string()));
    if is_stopped && preview["failedBookies"] == json!([]) && !report.is_null() {
        check_report(&preview, &report);
    }
    server.delete_backup();
    drop(brokers);
    super::takeover::after_restore(site).await;
    // Brokers that were running learn of it a moment later.
    world.end_change(change, Answer::Done, !is_stopped).await;
    Some(())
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
