//! Moves all ledgers off a bookie and removes it from the cluster.
//!
//! The caller works as one more replication worker, so no auto-recovery has to run. The cookie is
//! deleted last, once a whole scan has found no ledger that names the bookie.

use std::sync::Arc;

use futures_util::future::join_all;
use hulse_bookkeeper_wire::recovery_keys::generation_path;
use hulse_metadata_store::Expect;
use tokio::time::Instant;

use crate::bookies::{self, Bookies, State};
use crate::connections::Connections;
use crate::inventory::Inventory;
use crate::lane::Attempt;
use crate::ledger::{self, BATCH_LEDGERS, StoredLedger};
use crate::marks::{self, Mark};
use crate::problems::probe;
use crate::repair::LANES;
use crate::worker::Worker;
use crate::{Counters, Error, PlacementPolicy, Settings, Store, restore, switches};

/// The rounds in which every remaining ledger may fail before the command gives up.
const FAILED_ROUNDS_MAX: u32 = 5;

/// How far a decommissioning has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The ledgers that no longer name the bookie.
    pub moved: usize,
    /// Those that still do.
    pub remaining: usize,
}

/// The bookies, if `id` is among them.
pub(crate) async fn bookies_with(store: &Store, id: &str) -> Result<Bookies, Error> {
    let bookies = Bookies::read(store).await?;
    if bookies.get(id).is_some() {
        return Ok(bookies);
    }
    // Its cookie may have been deleted although ledgers still name it.
    if bookies::is_valid_id(id) && !ledger::naming(store, id).await?.is_empty() {
        return Ok(bookies);
    }
    let known: Vec<&str> = bookies.iter().map(|(id, _)| id).collect();
    Err(Error::Failed(format!(
        "there is no bookie {id:?}; the bookies are: {}",
        known.join(", ")
    )))
}

/// Decommissions a bookie that is down, read-only, or one of Hulse's, which becomes read-only.
///
/// # Errors
/// Too few writable bookies would remain, or ledgers cannot be moved. A bookie that was writable then
/// becomes writable again. For another, auto-recovery goes on trying. The call can be repeated.
pub async fn run(
    store: &Store,
    settings: &Settings,
    id: &str,
    on_progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<(), Error> {
    let was_writable = check(store, settings, id).await? == State::Writable;
    let result = move_ledgers(store, settings, id, on_progress).await;
    if result.is_err()
        && was_writable
        && let Err(error) = cancel(store, id).await
    {
        tracing::warn!("{id} stays read-only until the decommissioning is cancelled: {error}");
    }
    result
}

async fn move_ledgers(
    store: &Store,
    settings: &Settings,
    id: &str,
    on_progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<(), Error> {
    marks::prepare(store).await?;
    let counters = Arc::new(Counters::default());
    let mut worker = Worker::new(store, settings, "decommission", counters).await?;
    let path = bookies::decommissioning_path(store, id);
    let started = marks::now_ms().to_string();
    store.write(&path, started.into(), Expect::Absent).await?;
    let deadline = Instant::now() + settings.request_timeout;
    while Bookies::read(store).await?.state(id) == State::Writable {
        if Instant::now() > deadline {
            return Err(Error::Failed(format!(
                "{id} is still writable. An Apache bookie must be stopped or made read-only first"
            )));
        }
        tokio::time::sleep(settings.retry_delay / 10).await;
    }
    let mut moved = 0;
    loop {
        let found = ledger::naming(store, id).await?;
        let mut remaining: Vec<i64> = found.into_iter().map(|(ledger, _)| ledger).collect();
        on_progress(Progress {
            moved,
            remaining: remaining.len(),
        });
        if remaining.is_empty() {
            break;
        }
        // Marking them all first lets the bookies' workers take part.
        for batch in remaining.chunks(BATCH_LEDGERS) {
            let marks = Vec::from_iter(batch.iter().map(|it| (*it, vec![id.to_owned()])));
            marks::mark_all(store, &marks).await?;
        }
        let mut failed_rounds = 0;
        while !remaining.is_empty() {
            let (count, mut errors) = (remaining.len(), Vec::new());
            let mut untried = count;
            for group in std::mem::take(&mut remaining).chunks(LANES) {
                if store.get(&path).await?.is_none() {
                    return Err(Error::Failed(format!(
                        "{id} is no longer being decommissioned"
                    )));
                }
                if restore::evidence(store).await?.is_some() {
                    return Err(Error::Failed(format!(
                        "{id} stays in the cluster, which is suspended until 'hulse cluster accept-restore' is run"
                    )));
                }
                let mut checks = Vec::new();
                for (ledger, attempt) in group.iter().zip(worker.attempt_all(group).await) {
                    checks.push(has_moved(store, *ledger, id, attempt));
                }
                for (&ledger, result) in group.iter().zip(join_all(checks).await) {
                    match result {
                        Ok(true) => moved += 1,
                        Ok(false) => remaining.push(ledger),
                        Err(error) => {
                            remaining.push(ledger);
                            errors.push(format!("ledger {ledger}: {error}"));
                        }
                    }
                    untried -= 1;
                    let remaining = remaining.len() + untried;
                    on_progress(Progress { moved, remaining });
                }
            }
            failed_rounds = if errors.len() == count {
                failed_rounds + 1
            } else {
                0
            };
            if failed_rounds == FAILED_ROUNDS_MAX {
                return Err(Error::Failed(format!(
                    "{count} ledgers cannot be moved, so {id} stays in the cluster; {}",
                    errors[0]
                )));
            }
            if !remaining.is_empty() {
                tokio::time::sleep(settings.retry_delay).await;
            }
        }
    }
    if store.get(&path).await?.is_none() {
        return Err(Error::Failed(format!(
            "{id} is no longer being decommissioned"
        )));
    }
    // In this order, a running bookie never finds itself free to become writable.
    let cookie = bookies::cookie_path(store, id);
    let generation = generation_path(store.root(), id);
    for path in [
        cookie,
        generation,
        bookies::rebuilding_path(store, id),
        path,
    ] {
        store.delete(&path, Expect::Anything).await?;
    }
    Ok(())
}

/// Returns the state of the bookie.
async fn check(store: &Store, settings: &Settings, id: &str) -> Result<State, Error> {
    let bookies = bookies_with(store, id).await?;
    if !switches::is_enabled(store).await? {
        let text =
            "auto-recovery is disabled; enable it with 'hulse cluster auto-recovery --enable'";
        return Err(Error::Failed(text.to_owned()));
    }
    let (state, is_writable) = (bookies.state(id), |other| {
        bookies.state(other) == State::Writable
    });
    let others = bookies
        .iter()
        .filter(|(other, _)| *other != id && is_writable(*other) && !bookies.is_gone(other));
    let remaining = Vec::from_iter(others);
    let probes = probe(store, settings, remaining.iter().copied())?
        .join_all()
        .await;
    let others = probes.iter().filter(|it| it.problem.is_none()).count();
    let silent = String::from_iter(
        probes
            .iter()
            .filter_map(|it| it.problem.as_ref())
            .map(|it| format!("; {}", it.message)),
    );
    let ledgers = ledger::naming(store, id).await?;
    let mut needs = Vec::from_iter(
        ledgers
            .into_iter()
            .map(|(ledger, size)| (format!("ledger {ledger}"), size as usize)),
    );
    let policies = PlacementPolicy::read_all(store).await?;
    for policy in &policies {
        needs.push(("a new ledger".to_owned(), policy.quorum.ensemble as usize));
    }
    if let Some((ledger, size)) = needs.into_iter().find(|(_, size)| *size > others) {
        return Err(Error::Failed(format!(
            "{ledger} needs {size} bookies, but only {others} others are writable{silent}. Add a \
             bookie, or give {id} a new disk with 'hulse cluster rebuild'"
        )));
    }
    let remaining = Vec::from_iter(remaining.into_iter().map(|(_, bookie)| bookie));
    if let Some(needed) = policies
        .iter()
        .find_map(|policy| policy.shortage(&remaining, remaining.len()))
    {
        return Err(Error::Failed(format!(
            "without {id}, the bookies are not enough: a new ledger needs {needed}. Add a bookie to its rack"
        )));
    }
    if state != State::Down
        && let Some(ledger) = find_misplaced(store, settings, &bookies, id).await?
    {
        return Err(Error::Failed(format!(
            "{id} may have the only copy of entries of ledger {ledger}, which waits for its repair. \
             Run 'hulse cluster check --repair' first"
        )));
    }
    Ok(state)
}

/// A marked ledger that the bookie holds without being named, and whose own bookies lack entries.
/// Restored metadata is like that if the ledger moved after the backup.
async fn find_misplaced(
    store: &Store,
    settings: &Settings,
    bookies: &Bookies,
    id: &str,
) -> Result<Option<i64>, Error> {
    let mut marked = marks::list(store).await?;
    if marked.is_empty() {
        return Ok(None);
    }
    let inventory = Inventory::read(&mut Connections::new(store, settings)?, bookies).await;
    let has_listed = |bookie: &str| {
        let mut unknown = inventory.silent.iter().chain(&inventory.unlisted);
        !unknown.any(|other| other == bookie)
    };
    marked.retain(|ledger| inventory.entries(*ledger, id) > 0);
    for batch in marked.chunks(BATCH_LEDGERS) {
        for stored in StoredLedger::read_all(store, batch).await?.iter().flatten() {
            let Ok(ledger) = stored.decode() else {
                continue;
            };
            let expected = ledger.entry_counts(|_| ledger.end().unwrap_or(-1));
            let lacks_entries = expected.into_iter().any(|(member, count)| {
                has_listed(member) && inventory.entries(ledger.id, member) < count
            });
            if lacks_entries && !stored.names(id) {
                return Ok(Some(ledger.id));
            }
        }
    }
    Ok(None)
}

/// Returns whether the ledger no longer names the bookie.
async fn has_moved(
    store: &Store,
    ledger: i64,
    id: &str,
    attempt: Result<Attempt, Error>,
) -> Result<bool, Error> {
    let attempt = attempt?;
    let stored = StoredLedger::read(store, ledger).await?;
    let is_named = stored.is_some_and(|stored| stored.names(id));
    // Apache's workers remove the mark without moving anything while the bookie answers.
    if is_named && attempt == Attempt::Done && Mark::read(store, ledger).await?.is_none() {
        marks::mark(store, ledger, &[id.to_owned()]).await?;
    }
    Ok(!is_named)
}

/// Ends a decommissioning. Returns false if there was none. Ledgers that have moved stay moved.
pub async fn cancel(store: &Store, id: &str) -> Result<bool, Error> {
    bookies_with(store, id).await?;
    let path = bookies::decommissioning_path(store, id);
    Ok(store.get(&path).await?.is_some() && store.delete(&path, Expect::Anything).await?)
}
