//! A metadata store that was restored from a backup.
//!
//! The process that notices it writes the restore key, which suspends brokers, bookies, garbage collection
//! and auto-recovery. An operator then has the losses surveyed (`survey`) and accepts them.

mod copies;
mod notes;
mod search;
mod survey;

use bytes::Bytes;
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_metadata_store::{Condition, Expect, KeyKind};
use hulse_model::paths::ledgers::{ledger_path_under, long_ids};
use hulse_quorum::{generator_number, generator_path};

use crate::bookies::Bookies;
use crate::ledger::StoredLedger;
use crate::{Error, Store, marks};

pub use notes::Notes;
pub use survey::{Loss, Lost, Salvage, Survey, survey};

/// Why the cluster is suspended, if it is.
pub async fn evidence(store: &Store) -> Result<Option<String>, Error> {
    let found = store.get(&restore_path(store.root())).await?;
    Ok(found.map(|(value, _)| String::from_utf8_lossy(&value).into_owned()))
}

/// Suspends the cluster, unless it is suspended or `condition` does not hold.
pub async fn suspend(
    store: &Store,
    evidence: &str,
    condition: Option<Condition>,
) -> Result<(), Error> {
    let (path, value) = (restore_path(store.root()), evidence.to_owned().into());
    let put = store.put_if(
        &path,
        value,
        Expect::Absent,
        KeyKind::Persistent,
        Vec::from_iter(condition),
    );
    put.await?;
    Ok(())
}

/// Takes an id from the generator, to see how far that is.
pub async fn take_ledger_id(store: &Store) -> Result<i64, Error> {
    let number = generator_number(&store.children(&long_ids(store.root())).await?);
    let generator = generator_path(store.root(), number);
    store
        .write(&generator, Bytes::new(), Expect::Absent)
        .await?;
    let (prefix, kind) = (format!("{generator}/ID-"), KeyKind::EphemeralSequential);
    let put = store.put_if(&prefix, Bytes::new(), Expect::Absent, kind, Vec::new());
    let (path, _) = put.await?.unzip();
    let path = path.unwrap_or_default();
    let low = path
        .strip_prefix(&prefix)
        .and_then(|low| low.parse::<i32>().ok());
    store.delete(&path, Expect::Anything).await?;
    // The number is negative or too large if the generator is used up.
    Ok(number << 32 | i64::from(low.filter(|low| *low >= 0).unwrap_or(i32::MAX)))
}

/// Makes the pending acceptance move the ids beyond `ledger`, which may be deleted everywhere.
pub async fn note_used_id(store: &Store, ledger: i64) -> Result<(), Error> {
    match ledger >> 32 {
        ..=0 => Ok(()),
        number => add_generator(store, number).await,
    }
}

async fn add_generator(store: &Store, number: i64) -> Result<(), Error> {
    for path in [long_ids(store.root()), generator_path(store.root(), number)] {
        store.write(&path, Bytes::new(), Expect::Absent).await?;
    }
    Ok(())
}

/// Gives up what the survey has found lost, and resumes the cluster. Nothing may refer to the
/// ledgers of [`Survey::unusable`], or beyond [`Survey::ends`], any more. Returns the next ledger id.
///
/// # Errors
/// The metadata store has failed. The survey and this call can be repeated.
pub async fn accept(store: &Store, survey: &Survey) -> Result<i64, Error> {
    for ledger in survey.unusable() {
        let path = ledger_path_under(store.root(), ledger);
        store.delete(&path, Expect::Anything).await?;
    }
    for (&id, &end) in &survey.ends {
        if let Some(stored) = StoredLedger::read(store, id).await? {
            stored.decode()?.close_at(store, end).await?;
        }
    }
    // They may have moved since the backup. A mark also keeps the copies on their new bookies.
    for (ledger, bookies) in &survey.incomplete {
        marks::mark(store, *ledger, bookies).await?;
    }
    // The backup can have a lock that was released since, of a process whose session lives on.
    marks::delete_locks(store).await?;
    // A new generator leaves behind every id that the lost history has used.
    let in_use = generator_number(&store.children(&long_ids(store.root())).await?);
    let number = in_use.max(survey.highest_ledger >> 32) + 1;
    if number > u16::MAX.into() {
        let highest = survey.highest_ledger;
        return Err(Error::Failed(format!(
            "no ledger ids are left after {highest}"
        )));
    }
    add_generator(store, number).await?;
    let acceptance = marks::now_ms();
    for (id, _) in Bookies::read(store).await?.iter() {
        let path = generation_path(store.root(), id);
        loop {
            let (value, stat) = store.get(&path).await?.unzip();
            let expect = stat.map_or(Expect::Absent, |stat| Expect::Version(stat.version));
            let number = StoredGeneration::decode(&value.unwrap_or_default()).number;
            let value = StoredGeneration { number, acceptance }.encode();
            if store.write(&path, value, expect).await?.is_some() {
                break;
            }
        }
    }
    (store.delete(&restore_path(store.root()), Expect::Anything)).await?;
    if let Err(error) = notes::delete_all(store).await {
        tracing::warn!("the notes on the restore stay until the next one: {error}");
    }
    Ok(number << 32)
}
