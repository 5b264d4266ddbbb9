//! Reads entries block by block, through a cache that all topics share. A reader that goes from one
//! block to the next has the following ones downloaded in parallel. Of Pulsar's objects, the cache
//! holds ranges in place of blocks, and `scan` finds the entries in them.

use crate::cache::{Cache, Download, Key};
use crate::counters::add;
use crate::format::{Block, Index, RANGE_BYTES};
use crate::offloader::{Shared, lock};
use crate::scan::{Offsets, Scanner};
use crate::upload;
use crate::{download, errors};
use bytes::Bytes;
use futures_util::future::try_join_all;
use hulse_ledger_store::Entry;
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

const CACHE_BYTES: u64 = 64 * 1024 * 1024;

/// A smaller block counts as this large, which limits their number.
const BLOCK_WEIGHT_MIN: u64 = 64 * 1024;

const CACHED_INDEXES: u64 = 256;

/// Half of them are downloaded with one request.
const READ_AHEAD_BLOCKS_MAX: usize = 16;

const VERIFIED_BLOCKS_IN_FLIGHT: usize = 4;

pub(crate) struct Caches {
    indexes: Cache<CachedIndex>,
    blocks: Cache<Block>,
    /// Halved when a block is evicted before it is read, as happens with many readers.
    read_ahead: usize,
}

struct CachedIndex {
    index: Arc<Index>,
    offsets: Mutex<Offsets>,
}

impl Default for Caches {
    fn default() -> Caches {
        Caches {
            indexes: Cache::new(CACHED_INDEXES),
            blocks: Cache::new(CACHE_BYTES),
            read_ahead: READ_AHEAD_BLOCKS_MAX,
        }
    }
}

impl Caches {
    pub(crate) fn evict_idle(&mut self) {
        self.indexes.evict_idle();
        self.blocks.evict_idle();
    }
}

/// Returns entries of one block: `first`, and then more up to `last` and `bytes_max`.
pub(crate) async fn read(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    (first, last): (i64, i64),
    bytes_max: usize,
) -> Result<Vec<Entry>, OffloadError> {
    let missing = || OffloadError::Damaged(format!("{} has no entry {first}", objects.data_key()));
    let cached = cached_index(shared, objects).ok_or_else(missing)?.await?;
    let index = &cached.index;
    let number = index.block_of(first).ok_or_else(missing)?;
    if index.is_pulsars() {
        let block = index.extent_of(number).ok_or_else(missing)?;
        return read_pulsars(shared, objects, &cached, block, (first, last), bytes_max).await;
    }
    let block = cached_block(
        shared,
        objects,
        index,
        number..index.range_count(),
        first < last,
    );
    let block = block.ok_or_else(missing)?.await?;
    let bodies = block
        .bodies
        .iter()
        .skip((first - block.first_entry) as usize);
    let mut total = 0;
    let wanted = (first..=last).zip(bodies).take_while(|(entry, body)| {
        total += body.len();
        *entry == first || total <= bytes_max
    });
    let wanted: Vec<_> = wanted.collect();
    let (Some((_, head)), Some((_, tail))) = (wanted.first(), wanted.last()) else {
        return Err(missing());
    };
    // A small part is copied, so that entries which wait for a consumer do not keep their whole
    // block in memory.
    let span = head.start..tail.end;
    let part = match span.len() >= block.bytes.len() / 2 {
        true => block.bytes.slice(span),
        false => Bytes::copy_from_slice(&block.bytes[span]),
    };
    let entries = wanted.iter().map(|(entry, body)| Entry {
        entry: *entry,
        body: part.slice(body.start - head.start..body.end - head.start),
    });
    Ok(entries.collect())
}

async fn read_pulsars(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    CachedIndex { index, offsets }: &CachedIndex,
    block: (Range<i64>, Range<u64>),
    (first, last): (i64, i64),
    bytes_max: usize,
) -> Result<Vec<Entry>, OffloadError> {
    // Even cached ranges have to be scanned and checked, which is no work for the caller's thread.
    tokio::task::yield_now().await;
    // A search by time reads no further ahead than the end of the block.
    let end = match first < last {
        true => index.range_count(),
        false => block.1.end.div_ceil(RANGE_BYTES) as usize,
    };
    let mut used = Vec::new();
    let fetch = |number| {
        used.push(number);
        cached_block(shared, objects, index, number..end, first < last)
    };
    let mut scanner = Scanner::new(objects, offsets, fetch);
    let result = scanner.read(block, (first, last), bytes_max).await;
    if let Err(OffloadError::Damaged(_)) = result {
        // The object may be restored.
        let blocks = &mut lock(&shared.caches).blocks;
        for number in used {
            blocks.remove(&key_of(objects, number));
        }
    }
    result
}

/// Checks the objects in the store, not the cache. `Damaged` gets them deleted, so it is returned
/// only if the local copy can replace them.
pub(crate) async fn verify(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    entries: i64,
) -> Result<(), OffloadError> {
    let permits = shared.stores.upload_permits(&objects.copy.location);
    let _permit = permits.acquire().await;
    let result = check_objects(shared, objects, entries).await;
    if let Err(OffloadError::Damaged(damage)) = &result {
        let mut next = 0;
        while next < entries {
            match upload::read(shared, objects.ledger, next, entries).await {
                Ok(bodies) => next += bodies.len() as i64,
                Err(error) => return Err(OffloadError::Unavailable(format!("{damage}; {error}"))),
            }
        }
    }
    result
}

async fn check_objects(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    entries: i64,
) -> Result<(), OffloadError> {
    let index = Arc::new(download::index(shared, objects).await?);
    let key = &objects.data_key();
    let head = shared.stores.with_any_key(objects, |store| async move {
        let data = store.objects.head(&Path::from(&**key)).await;
        data.map_err(|error| errors::convert(key, &error))
    });
    let data = head.await?;
    if (index.entries, index.data_bytes) != (entries, data.size) {
        return Err(OffloadError::Damaged(format!("{key} has the wrong size")));
    }
    if index.is_pulsars() {
        return check_pulsars(shared, objects, &index).await;
    }
    for first in (0..index.range_count()).step_by(VERIFIED_BLOCKS_IN_FLIGHT) {
        let numbers = first..index.range_count().min(first + VERIFIED_BLOCKS_IN_FLIGHT);
        try_join_all(download::blocks(shared, objects, &index, numbers)).await?;
    }
    Ok(())
}

async fn check_pulsars(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    index: &Arc<Index>,
) -> Result<(), OffloadError> {
    let mut started = HashMap::new();
    let fetch = |first| {
        if !started.contains_key(&first) {
            let numbers = first..index.range_count().min(first + VERIFIED_BLOCKS_IN_FLIGHT);
            let downloads = download::blocks(shared, objects, index, numbers.clone());
            started = numbers.zip(downloads).collect();
        }
        let download = started.remove(&first)?;
        Some(async { download.await.map(Arc::new) })
    };
    let offsets = Mutex::default();
    let mut scanner = Scanner::new(objects, &offsets, fetch);
    for block in (0..).map_while(|number| index.extent_of(number)) {
        scanner.check(block).await?;
    }
    Ok(())
}

fn key_of(objects: &LedgerObjects, number: usize) -> Key {
    (objects.copy.id, objects.ledger, number)
}

fn cached_index(shared: &Arc<Shared>, objects: &LedgerObjects) -> Option<Download<CachedIndex>> {
    let (key, mut caches) = (key_of(objects, 0), lock(&shared.caches));
    if !caches.indexes.contains(&key) {
        let (shared, objects) = (Arc::clone(shared), objects.clone());
        caches.indexes.start(key, 1, async move {
            let index = download::index(&shared, &objects).await;
            let index = index.inspect_err(|_| lock(&shared.caches).indexes.remove(&key))?;
            Ok(CachedIndex {
                index: Arc::new(index),
                offsets: Mutex::default(),
            })
        });
    }
    Some(caches.indexes.get(&key)?.0)
}

/// The first of `numbers`; the others may be read ahead.
/// `is_range`: the caller reads more than one entry, unlike a search by time.
fn cached_block(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    index: &Arc<Index>,
    numbers: Range<usize>,
    is_range: bool,
) -> Option<Download<Block>> {
    let number = numbers.start;
    let start = |caches: &mut Caches, numbers: Range<usize>| {
        let downloads = download::blocks(shared, objects, index, numbers.clone());
        for (number, download) in numbers.zip(downloads) {
            let (key, shared) = (key_of(objects, number), Arc::clone(shared));
            let range = index.range_of(number).unwrap_or_default();
            let weight = range.end.saturating_sub(range.start).max(BLOCK_WEIGHT_MIN);
            let download = async move {
                let block = download.await;
                if let Ok(block) = &block {
                    add(&shared.counters.read_bytes, block.bytes.len() as u64);
                }
                block.inspect_err(|_| lock(&shared.caches).blocks.remove(&key))
            };
            if caches.blocks.start(key, weight, download) {
                caches.read_ahead = caches.read_ahead.div_ceil(2);
            }
        }
    };
    let (key, mut caches) = (key_of(objects, number), lock(&shared.caches));
    let was_cached = caches.blocks.contains(&key);
    let previous = number.checked_sub(1).map(|before| key_of(objects, before));
    let is_sequential = previous.map_or(is_range, |key| caches.blocks.contains(&key));
    if !was_cached {
        start(&mut caches, number..number + 1);
    }
    let (download, is_first_use) = caches.blocks.get(&key)?;
    if is_sequential && is_first_use {
        caches.read_ahead = READ_AHEAD_BLOCKS_MAX.min(caches.read_ahead + usize::from(was_cached));
        let is_missing = |number: &usize| {
            numbers.contains(number) && !caches.blocks.contains(&key_of(objects, *number))
        };
        let length = caches.read_ahead.div_ceil(2);
        if let Some(first) = (number + 1..=number + length).find(is_missing) {
            let end = first + (first..first + length).take_while(is_missing).count();
            start(&mut caches, first..end);
        }
    }
    Some(download)
}
