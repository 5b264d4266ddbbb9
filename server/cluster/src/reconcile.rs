//! Makes restored topics, cursors and schemas agree with the ledgers that the bookies have.

use super::references::{Kind, References};
use bytes::Bytes;
use hulse_auto_recovery::restore::Survey;
use hulse_auto_recovery::{Error, Store};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::Expect;
use hulse_model::{WallTime, paths};
use hulse_schema_registry::formats::Locator;
use std::collections::BTreeSet;

/// The label of a schema's ledger is this and the schema's id.
pub const SCHEMA_LABEL: &str = "schemaId ";

/// Puts back the schema versions that topics got after the backup, and returns their ledgers.
/// Messages that survive have these version numbers, which other schemas would otherwise get.
pub async fn keep_newer_schemas(
    [store, pulsar]: [&Store; 2],
    survey: &Survey,
    references: &References,
    listed: &[i64],
    is_dry_run: bool,
) -> Result<BTreeSet<i64>, Error> {
    let topics = references.of_kind(Kind::Topic);
    let mut ids: BTreeSet<String> = topics.filter_map(|(path, _)| schema_id(path)).collect();
    let (unusable, mut kept) = (survey.unusable(), BTreeSet::new());
    let is_usable = |ledger: &i64| {
        survey.salvage.contains_key(ledger)
            || listed.binary_search(ledger).is_ok() && !unusable.contains(ledger)
    };
    let ledgers = |it: &Locator| Vec::from_iter(it.locations.iter().map(|at| at.ledger));
    // The newest version lists all others.
    for (&ledger, newest) in survey.salvage.iter().rev() {
        let id = &newest.label[SCHEMA_LABEL.len()..];
        let (true, Ok(locator)) = (ids.contains(id), Locator::up_to(ledger, &newest.body)) else {
            continue;
        };
        let (path, all) = (pulsar.pulsar_path(&paths::schema(id)), ledgers(&locator));
        let old = pulsar.get(&path).await?;
        let old = old.and_then(|(value, _)| Locator::decode(&value).ok());
        let mut old = ledgers(&old.unwrap_or_default());
        old.retain(is_usable);
        if !all.starts_with(&old) || !all.iter().all(is_usable) {
            continue;
        }
        ids.remove(id);
        if !is_dry_run {
            pulsar
                .write(&path, locator.encode(), Expect::Anything)
                .await?;
            for version in all.iter().filter_map(|it| survey.salvage.get(it)) {
                version.keep(store).await?;
            }
        }
        kept.extend(all);
    }
    Ok(kept)
}

/// The schema id of the topic whose key is `…/tenant/namespace/persistent/name`.
fn schema_id(path: &str) -> Option<String> {
    let mut parts = path.rsplit('/');
    let (name, namespace, tenant) = (parts.next()?, parts.nth(1)?, parts.next()?);
    let partition = name.rsplit_once("-partition-");
    let partition = partition.filter(|(_, index)| index.parse::<u32>().is_ok());
    let name = partition.map_or(name, |(base, _)| base);
    Some(format!("{tenant}/{namespace}/{name}"))
}

/// Makes topics and schemas go on without what is lost. A cursor falls back by itself.
pub async fn remove_lost(
    pulsar: &Store,
    survey: &Survey,
    references: &References,
) -> Result<(), Error> {
    let lost = survey.unusable();
    let is_shortened = |ledger: &i64| survey.ends.contains_key(ledger);
    let is_affected = |ledger: &i64| lost.contains(ledger) || is_shortened(ledger);
    for (path, ledgers) in references.of_kind(Kind::Topic) {
        let is_incomplete = ledgers.iter().any(is_shortened);
        let cursor = format!("{path}/pulsar.dedup");
        update(pulsar, &cursor, |value| {
            rewind_deduplication(value).filter(|_| !is_incomplete)
        })
        .await?;
        if ledgers.iter().any(is_affected) {
            let change = |value: Bytes| {
                let Ok(mut list) = LedgerList::decode(&value) else {
                    return Some(value);
                };
                list.remove_lost(&lost);
                for (ledger, end) in ledgers
                    .iter()
                    .filter_map(|it| survey.ends.get_key_value(it))
                {
                    list.shorten(*ledger, end.entries, end.length.cast_signed());
                }
                Some(list.encode())
            };
            update(pulsar, path, change).await?;
        }
    }
    for (path, ledgers) in references.of_kind(Kind::Schema) {
        if ledgers.iter().any(is_affected) {
            let change = |value: Bytes| {
                let mut locator = Locator::decode(&value).ok()?;
                locator.remove_lost(|ledger| lost.contains(&ledger));
                match locator.locations.is_empty() {
                    false => Some(locator.encode()),
                    // Unless a user has deleted them, the versions must not start again unnoticed.
                    true => ledgers.iter().any(is_shortened).then_some(value),
                }
            };
            update(pulsar, path, change).await?;
        }
    }
    Ok(())
}

/// The cursor's ledger may have the sequence ids of lost messages, whose replay would be confirmed
/// and dropped. Its node is as old as the backup.
fn rewind_deduplication(value: Bytes) -> Option<Bytes> {
    let Ok(CursorNode::InLedger {
        ledger,
        fallback,
        mut previous,
    }) = CursorNode::decode(&value)
    else {
        return Some(value);
    };
    previous.push(ledger);
    let snapshot = fallback?;
    Some(CursorNode::Inline { snapshot, previous }.encode(WallTime(0)))
}

/// Changes a key if it exists, or deletes it if `change` returns `None`.
async fn update(
    store: &Store,
    path: &str,
    change: impl Fn(Bytes) -> Option<Bytes>,
) -> Result<(), Error> {
    while let Some((old, stat)) = store.get(path).await? {
        let expect = Expect::Version(stat.version);
        match change(old.clone()) {
            None => _ = store.delete(path, expect).await?,
            Some(new) if new == old => break,
            Some(new) => {
                if store.write(path, new, expect).await?.is_some() {
                    break;
                }
            }
        }
    }
    Ok(())
}
