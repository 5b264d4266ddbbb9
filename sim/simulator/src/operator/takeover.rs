//! Hands a cluster back to Apache Pulsar, takes it over again, and finishes that later. The commands
//! are killed at random points, and then repeated or undone.

use super::servers::end;
use crate::deployment::{InterruptionKind, Role, Site, TakeoverProcess};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{audit, dice, faults, outcome};
use bytes::Bytes;
use futures_util::future::join_all;
use hulse_model::paths::cluster::BROKERS;
use hulse_model::paths::{self, TAKEOVER};
use hulse_reference_model::{Answer, Effect, Scope};
use hulse_resources::takeover::Phase;
use hulse_sim_os::Process;
use hulse_takeover::{Command, FindingKind};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long each step may take under faults.
const STEP_SECONDS: u64 = 150;

/// The refusals of a hand-back that only a running broker can clear.
const INTENDED_REFUSALS: [&str; 7] = [
    "a consumer has dropped messages unseen",
    "a restore has brought back entries",
    "an abort has returned messages to a consumer",
    "it is open: let a broker run",
    "its deletion or expansion is unfinished",
    "its deletion is unfinished",
    "its restore is unfinished",
];

/// Disturbances under which a registered bookie, or the object store, can fail a request.
const STORAGE_FAULTS: [Switch; 14] = [
    Switch::ConnectionResets,
    Switch::NetworkPartitions,
    Switch::DiskStalls,
    Switch::FullDisks,
    Switch::StaleHostNames,
    Switch::BitFlips,
    Switch::MetadataTimeouts,
    Switch::MetadataPartitions,
    Switch::MetadataStalls,
    Switch::FullMetadataStore,
    Switch::ObjectStoreErrors,
    Switch::DiskReplacement,
    Switch::Decommissioning,
    Switch::Restore,
];

/// How long a bookie takes to notice the end of such a disturbance.
const AFTERMATH: Duration = Duration::from_secs(2);

/// How a command has ended.
#[derive(PartialEq)]
enum End {
    Done,
    /// For a reason that only a running broker can clear.
    Refused,
}

/// Returns `None` unless the cluster has made the round trip.
pub async fn run(world: &'static World, site: &'static Site) -> Option<()> {
    let maintenance = site.maintenance.lock().await;
    wind_down_transactions(world, site).await;
    let (brokers, mut held) = (site.all(Role::Broker), Vec::new());
    for broker in &brokers {
        held.push(broker.hold().await);
    }
    join_all(brokers.iter().map(|it| end(it))).await;
    world.may_begin_transactions.set(true);
    if dice::one_in(4) && has_brokers(site) {
        try_too_early(world, site).await;
    }
    let are_gone = async || (!has_brokers(site)).then_some(()).ok_or(());
    if eventually(STEP_SECONDS, are_gone).await.is_err() {
        outcome::fail("brokers stay registered", String::new());
    }
    audit::check_hold(world, site);
    let used = audit::used_ledgers(site);
    hand_back(world, site).await?;
    // It deletes Hulse's ledgers before Pulsar's are converted.
    if dice::one_in(4) {
        run_finish(world, site).await;
    }
    take_over(world, site).await;
    audit::see_takeover(world, site, used);
    outcome::count("round trips");
    drop((held, maintenance));
    if !dice::one_in(3) {
        dice::pause(5000).await;
        finish(world, site).await;
    }
    Some(())
}

/// Ends the hold, if there is one, once a broker has started.
pub async fn finish(world: &'static World, site: &'static Site) {
    if !world.has(Switch::Takeover) {
        return;
    }
    let has_started = async || {
        let maintenance = site.maintenance.lock().await;
        (phase(site) != Some(Phase::Converted))
            .then_some(maintenance)
            .ok_or(())
    };
    let Ok(_maintenance) = eventually(STEP_SECONDS, has_started).await else {
        outcome::fail("no recovery", "no broker starts after a takeover".into());
    };
    end_hold(world, site).await;
}

/// Like [`finish`], for a caller that has the maintenance lock and has seen a broker serve.
pub async fn end_hold(world: &'static World, site: &'static Site) {
    if phase(site).is_some() {
        audit::check_hold(world, site);
        world.inherited.borrow_mut().held.clear();
        run_finish(world, site).await;
    }
}

/// Brokers that have run through a restore to just after a takeover ask for a restart.
pub async fn after_restore(site: &Site) {
    if phase(site) == Some(Phase::Converted) {
        let broker = dice::pick(&site.all(Role::Broker));
        let _held = broker.hold().await;
        end(broker).await;
    }
}

/// Mostly asks the applications to begin no transaction, and does not always wait for the open ones.
async fn wind_down_transactions(world: &World, site: &Site) {
    if !world.has(Switch::Transactions) || dice::one_in(6) {
        return;
    }
    world.may_begin_transactions.set(false);
    let have_ended = async {
        while world.has_transactions(site.number) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let patience = Duration::from_millis(dice::pick(&[700, 3000, 7000]));
    let _ = timeout(patience, have_ended).await;
}

/// A registered broker may still be writing.
async fn try_too_early(world: &World, site: &Site) {
    let command = TakeoverProcess::start(&world.plan, &world.sites, site, Command::HandBack);
    let state = || site.metadata.as_ref()?.version(TAKEOVER);
    let before = state();
    while has_brokers(site) && command.process.is_alive() {
        sleep(Duration::from_millis(1)).await;
    }
    command.process.kill();
    if has_brokers(site) && state() != before {
        outcome::fail("converted under a broker", String::new());
    }
}

/// Returns `None` if it was refused or undone.
async fn hand_back(world: &'static World, site: &'static Site) -> Option<()> {
    let before = converted_keys(site);
    let change = world.model(|it| it.begin_change(Scope::site(site.number), Effect::HandBack));
    let mut gives_up = false;
    let step = async || {
        let is_unfinished = phase(site) == Some(Phase::HandingBack);
        let undoes = is_unfinished && dice::one_in(3);
        gives_up |= undoes;
        let ended = match undoes {
            true => attempt(world, site, Command::Undo).await,
            false => attempt(world, site, Command::HandBack).await,
        };
        gives_up |= ended == Ok(End::Refused);
        match phase(site) {
            Some(Phase::HandedBack) => Ok(Answer::Done),
            Some(Phase::HandingBack) => Err(format!("it is unfinished: {:?}", ended.err())),
            _ if gives_up => Ok(Answer::Refused),
            _ => Err(ended.err().unwrap_or_default()),
        }
    };
    let answer = (eventually(STEP_SECONDS, step).await)
        .unwrap_or_else(|error| outcome::fail("cannot hand back", error));
    world.model(|it| it.end_change(change, answer));
    if answer == Answer::Refused {
        outcome::count("hand-backs refused or undone");
        check_unchanged(site, &before);
    }
    (answer == Answer::Done).then_some(())
}

async fn take_over(world: &'static World, site: &'static Site) {
    let before = converted_keys(site);
    let step = async || {
        if phase(site) != Some(Phase::HandedBack) && dice::one_in(3) {
            attempt(world, site, Command::Undo).await?;
            check_unchanged(site, &before);
        }
        attempt(world, site, Command::Run).await?;
        match dice::one_in(5) {
            true => Err("the operator has second thoughts".to_owned()),
            false => Ok(()),
        }
    };
    if let Err(error) = eventually(STEP_SECONDS, step).await {
        outcome::fail("cannot take over", error);
    }
}

async fn run_finish(world: &'static World, site: &'static Site) {
    let step = async || attempt(world, site, Command::Finish).await;
    if let Err(error) = eventually(STEP_SECONDS, step).await {
        outcome::fail("takeover command fails", format!("Finish: {error}"));
    }
}

/// Runs a command, and sometimes kills it. Only a disturbance that it has met excuses an error.
async fn attempt(
    world: &'static World,
    site: &'static Site,
    command: Command,
) -> Result<End, String> {
    if dice::one_in(4) {
        start_broker_in_vain(world, site).await;
    }
    faults::provoke(world, site.number);
    trace!("takeover: {command:?} in phase {:?}", phase(site));
    let started_at = world.now();
    let started = TakeoverProcess::start(&world.plan, &world.sites, site, command);
    let (process, limit) = (started.process, dice::pick(&[5, 20, 60]));
    match (dice::below(6), &site.metadata) {
        (0, Some(server)) => {
            server.set_faults(|it| it.kill = Some((process, 1 + dice::below(limit))));
        }
        (1, _) => {
            dice::pause(5 * limit).await;
            process.kill();
        }
        _ => {}
    }
    let Ok(problems) = timeout(Duration::from_secs(STEP_SECONDS), started.problems()).await else {
        outcome::fail("takeover command hangs", format!("{command:?}"));
    };
    trace!("takeover: {command:?} has ended: {problems:?}");
    (world.inherited.borrow_mut().warnings).extend(started.findings(FindingKind::Warning));
    let problems = problems.ok_or("it was killed")?;
    let is_intended = |it: &String| {
        command == Command::HandBack && INTENDED_REFUSALS.iter().any(|text| it.contains(text))
    };
    let (intended, others): (Vec<_>, Vec<_>) = problems.into_iter().partition(is_intended);
    if !others.is_empty() {
        if !was_hindered(world, site, process, started_at..world.now()) {
            let text = format!("{command:?}: {}", others.join("; "));
            outcome::fail("takeover command fails", text);
        }
        return Err(others.join("; "));
    }
    Ok(match intended.is_empty() {
        true => End::Done,
        false => End::Refused,
    })
}

/// Whether a command that ran during `period` has lost an answer of the metadata store, or could not
/// use a bookie or the object store.
fn was_hindered(world: &World, site: &Site, command: Process, period: Range<Duration>) -> bool {
    let server = site.metadata.as_ref().expect("the site is a cluster");
    let lacks_server = server.history(|history| {
        let has_lost_answer = history.interruptions(command, period.clone()).any(|event| {
            matches!(
                event.kind,
                InterruptionKind::Failed(_) | InterruptionKind::SessionLost
            )
        });
        let lacks_bookie = site.all(Role::Bookie).iter().any(|bookie| {
            let is_writable =
                bookie.is_ready() && history.was_writable(&bookie.name, period.clone());
            !is_writable && !bookie.is_retired()
        });
        has_lost_answer || lacks_bookie
    });
    let since = period.start.saturating_sub(AFTERMATH);
    // All sites share one object store.
    let lacks_objects = world.sites.iter().any(|other| {
        (other.disturbances).overlaps(&[Switch::ObjectStoreErrors], since..period.end)
    });
    lacks_server
        || lacks_objects
        || site
            .disturbances
            .overlaps(&STORAGE_FAULTS, since..period.end)
}

/// No broker may serve data that is wholly or partly Pulsar's.
async fn start_broker_in_vain(world: &World, site: &Site) {
    let found = phase(site);
    if let Some(Phase::HandingBack | Phase::HandedBack | Phase::TakingOver) = found {
        let broker = dice::pick(&site.all(Role::Broker));
        world.start(broker);
        broker.wait_for_end(Duration::from_secs(1)).await;
        if broker.is_ready() || has_brokers(site) {
            outcome::fail("broker serves during a conversion", format!("{found:?}"));
        }
        broker.kill();
    }
}

fn check_unchanged(site: &Site, before: &BTreeMap<String, Bytes>) {
    let after = converted_keys(site);
    let mut all = before.keys().chain(after.keys());
    if let Some(path) = all.find(|it| before.get(*it) != after.get(*it)) {
        outcome::fail("refused or undone conversion acts", path.clone());
    }
}

/// The keys of the kinds that a conversion changes.
fn converted_keys(site: &Site) -> BTreeMap<String, Bytes> {
    let roots = [
        paths::MANAGED_LEDGERS,
        "/admin",
        "/schemas",
        paths::TOPIC_POLICIES,
    ];
    let all = site.metadata_keys().into_iter();
    all.filter(|(path, _)| path != TAKEOVER && roots.iter().any(|it| path.starts_with(it)))
        .collect()
}

fn has_brokers(site: &Site) -> bool {
    let prefix = format!("{BROKERS}/");
    (site.metadata_keys().iter()).any(|it| it.0.starts_with(&prefix))
}

fn phase(site: &Site) -> Option<Phase> {
    let (_, value) = site
        .metadata_keys()
        .into_iter()
        .find(|it| it.0 == TAKEOVER)?;
    Some(Phase::decode(&value).unwrap_or_else(|it| outcome::fail("damaged takeover", it)))
}
