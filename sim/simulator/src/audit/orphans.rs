//! Explains a ledger that nothing lists by what happened to that ledger.

use crate::deployment::stored_keys::{self, Keys, Ledger};
use crate::deployment::{InterruptionKind, Site, StoreHistory, Write};
use crate::exceptions;
use crate::world::World;
use hulse_model::paths::ledgers::ledger_path;
use hulse_reference_model::Known;
use hulse_sim_os::Process;
use std::time::Duration;

/// The longest time between two steps on a ledger: a broker's pause, and a request's timeout.
const STEP_MAX: Duration = Duration::from_secs(20);

/// Fails with what is known about the ledger.
pub(super) fn explain(world: &World, site: &Site, ledger: &Ledger) -> Result<Known, String> {
    let known = match &site.metadata {
        Some(server) => server.history(|history| explain_in_cluster(site, history, ledger))?,
        None => explain_in_standalone(site, ledger)?,
    };
    let has_message = || world.model(|model| model.has_message_in(site.number, ledger.id as u64));
    if known == exceptions::ORPHAN_LEDGER && has_message() {
        return Err("was never listed, but holds a message".to_owned());
    }
    Ok(known)
}

fn explain_in_cluster(
    site: &Site,
    history: &StoreHistory,
    ledger: &Ledger,
) -> Result<Known, String> {
    let (path, rollbacks) = (ledger_path(ledger.id), history.rollbacks());
    let mut writes = Vec::from_iter(history.writes());
    writes.retain(|write| !history.is_undone(write));
    let creation = (writes.iter()).rposition(|write| write.is_creation && write.path == path);
    let writes = &writes[creation.ok_or("was never created")?..];

    // After this write, its process had to list the ledger or to delete it.
    let listing = writes.iter().rposition(|write| write.lists(ledger.id));
    let last_step = match listing {
        None => writes[0],
        Some(index) => {
            let key = &writes[index].path;
            let unlisting = writes[index + 1..].iter().find(|write| write.path == *key);
            unlisting.ok_or_else(|| format!("is listed in {key}"))?
        }
    };
    if listing.is_some() && last_step.process == Process::current() {
        return Err(format!("`accept-restore` dropped from {}", last_step.path));
    }
    let is_next_step =
        |write: &&Write| write.lists(ledger.id) || write.deleted_ledger() == Some(ledger.id);
    let next_step = history
        .writes_since(last_step.at)
        .iter()
        .rfind(is_next_step);
    let is_split = rollbacks.iter().any(|rollback| {
        rollback.is_pending_at(last_step.at)
            || next_step.is_some_and(|write| rollback.undoes(write.at))
    });
    let is_of_conversion = last_step.process.host() == site.command_host();
    if is_of_conversion && (is_split || has_lost_change_log(history, last_step)) {
        return Ok(exceptions::LEFTOVER_AFTER_RESTORE);
    }
    if is_split {
        return Ok(exceptions::ORPHAN_AFTER_RESTORE);
    }
    // A conversion has a change log, from which the next command cleans up.
    let is_interrupted = !is_of_conversion && was_interrupted(history, last_step, ledger);
    let (host, at) = (last_step.process.host(), last_step.at);
    match listing {
        None if is_interrupted => Ok(exceptions::ORPHAN_LEDGER),
        None => Err(format!("{host} created at {at:?} and never listed")),
        Some(_) => Err(format!("{host} dropped from {} at {at:?}", last_step.path)),
    }
}

/// Whether `accept-restore` has since deleted a conversion's change log, because its bookies were lost.
fn has_lost_change_log(history: &StoreHistory, step: &Write) -> bool {
    let all = history.writes().iter().filter_map(Write::ledger);
    let change_logs = Vec::from_iter(all.filter(|ledger| ledger.label().starts_with("takeover ")));
    history.writes_since(step.at).iter().any(|write| {
        let is_change_log = |id| change_logs.iter().any(|log| log.id == id);
        write.process == Process::current() && write.deleted_ledger().is_some_and(is_change_log)
    })
}

/// Whether the process of a write lost an answer about the ledger, or was stopped or fenced before it
/// went on to another ledger for the same purpose.
fn was_interrupted(history: &StoreHistory, step: &Write, ledger: &Ledger) -> bool {
    let (path, owner) = (ledger_path(ledger.id), ledger.owner());
    let is_of_owner = |key: &str| owner.as_ref().is_some_and(|owner| key.starts_with(owner));
    let successor = history.writes_since(step.at).iter().find(|write| {
        write.process == step.process
            && write.at > step.at + Duration::from_secs(1)
            && write.is_creation
            && write.ledger().is_some_and(|next| follows(&next, ledger))
    });
    let moved_on = successor.map_or(Duration::MAX, |write| write.at);
    // Auto-recovery fences a log by closing one of its ledgers, and the broker learns that from a bookie.
    let fences_log = |write: &Write| {
        write.process != step.process
            && write.at <= moved_on.min(step.at + STEP_MAX)
            && write
                .ledger()
                .is_some_and(|other| other.is_in_recovery() && other.owner() == owner)
    };
    if history.writes_since(step.at).iter().any(fences_log) {
        return true;
    }
    let mut events = history.interruptions(step.process, step.at..step.at + STEP_MAX);
    events.any(|event| match &event.kind {
        InterruptionKind::Failed(key) if *key == path => true,
        _ if event.at > moved_on => false,
        InterruptionKind::ProcessEnded | InterruptionKind::SessionLost => true,
        InterruptionKind::Failed(key) | InterruptionKind::Conflict(key) => is_of_owner(key),
    })
}

/// Whether `next` is a later ledger of the same log, cursor or schema.
fn follows(next: &Ledger, ledger: &Ledger) -> bool {
    let purpose = |ledger: &Ledger| ledger.label().split(", birth ").next().map(str::to_owned);
    next.id > ledger.id && purpose(next) == purpose(ledger)
}

/// A standalone broker's store has no history, so the disks that its processes left are the evidence.
fn explain_in_standalone(site: &Site, ledger: &Ledger) -> Result<Known, String> {
    let path = ledger_path(ledger.id);
    let has_key = |keys: &Keys, wanted: &str| keys.iter().any(|(path, _)| path == wanted);
    let mut was_listed = false;
    for keys in site.machines[0].keys_at_process_ends() {
        if !has_key(&keys, &path) {
            continue;
        }
        let listed = stored_keys::listed_ledgers(&keys);
        if listed.contains(&ledger.id) {
            was_listed = true;
            continue;
        }
        let has_owner = ledger.owner().is_some_and(|owner| has_key(&keys, &owner));
        let has_moved_on = stored_keys::ledgers(&keys)
            .any(|next| listed.contains(&next.id) && follows(&next, ledger));
        let is_schema = ledger.schema().is_some();
        return if has_moved_on {
            Err("had been replaced when its process ended".to_owned())
        } else if !was_listed && (has_owner || is_schema) {
            Ok(exceptions::ORPHAN_LEDGER)
        } else {
            Err("had been dropped when its process ended".to_owned())
        };
    }
    Err("the running process has left".to_owned())
}
