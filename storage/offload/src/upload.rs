//! Uploads a ledger: the data object in parts, then the index. Memory is a few parts, whatever the
//! ledger's size.

use crate::counters::add;
use crate::errors;
use crate::format::{BLOCK_BYTES, BlockWriter};
use crate::offloader::Shared;
use crate::stores::{Kind, Store};
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use object_store::buffered::BufWriter;
use object_store::{Attribute, Attributes};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

const PART_BYTES: u64 = 8 * 1024 * 1024;

/// Parts grow only so that a ledger of more than 60 GB stays below S3's limit of 10,000.
const PARTS_MAX: u64 = 8000;

/// Parts in flight while the next one is filled.
const PARTS_IN_FLIGHT: usize = 2;

/// Limits a request to the ledger store, since a bookie is asked for each entry separately.
const READ_ENTRIES_MAX: i64 = 1000;

/// The ledger to upload.
pub(crate) struct Source {
    pub(crate) entries: i64,
    pub(crate) bytes: u64,
    pub(crate) log_name: String,
}

pub(crate) async fn upload(
    shared: &Shared,
    objects: &LedgerObjects,
    source: Source,
) -> Result<(), OffloadError> {
    let nothing_written = |error: OffloadError| OffloadError::NothingWritten(error.to_string());
    let location = &objects.copy.location;
    let store = shared.stores.get(location, objects.access_key.as_ref());
    let store = store.map_err(nothing_written)?;
    let permits = shared.stores.upload_permits(location);
    let _permit = permits.acquire().await;
    let (key, attributes) = (objects.data_key(), attributes(&store, &source));
    let failed = |key: &str, error: &object_store::Error| {
        add(&shared.counters.write_errors, 1);
        errors::convert(key, error)
    };
    let headers = source.entries.unsigned_abs().saturating_mul(12);
    let part_bytes = PART_BYTES.max(source.bytes.saturating_add(headers) / PARTS_MAX) as usize;
    let mut data = BufWriter::with_capacity(Arc::clone(&store.objects), (&*key).into(), part_bytes)
        .with_max_concurrency(PARTS_IN_FLIGHT)
        .with_attributes(attributes.clone());
    // The writer makes no request until it has a whole part or is shut down.
    let data_failed = |accepted: usize, error: object_store::Error| match accepted < part_bytes
        && errors::is_rejection(&error)
    {
        true => nothing_written(failed(&key, &error)),
        false => failed(&key, &error),
    };
    let (mut blocks, mut accepted) = (BlockWriter::default(), 0);
    while blocks.entries() < source.entries {
        let bodies = read(shared, objects.ledger, blocks.entries(), source.entries).await?;
        for body in bodies {
            add(&shared.counters.offloaded_bytes, body.len() as u64);
            if let Some(block) = blocks.add(&body) {
                let bytes = block.len();
                (data.put(block).await).map_err(|error| data_failed(accepted, error))?;
                accepted += bytes;
            }
        }
    }
    if let Some(block) = blocks.finish_block() {
        let bytes = block.len();
        (data.put(block).await).map_err(|error| data_failed(accepted, error))?;
        accepted += bytes;
    }
    (data.shutdown().await).map_err(|error| match error.downcast() {
        Ok(error) => data_failed(accepted, error),
        Err(error) => errors::unavailable(&key, &error),
    })?;
    let key = objects.index_key();
    let (path, index) = ((&*key).into(), blocks.encode_index().into());
    let put = store.objects.put_opts(&path, index, attributes.into());
    put.await.map(drop).map_err(|error| failed(&key, &error))
}

/// The bodies of some entries from `first` on and before `end`; at least one.
pub(crate) async fn read(
    shared: &Shared,
    ledger: i64,
    first: i64,
    end: i64,
) -> Result<Vec<bytes::Bytes>, OffloadError> {
    let last = end.min(first + READ_ENTRIES_MAX) - 1;
    let read = shared
        .ledger_reader()
        .read(ledger, first, last, BLOCK_BYTES);
    let failed = |cause| OffloadError::Unavailable(format!("cannot read the local copy: {cause}"));
    let entries = shared.counters.ledger_reads.measure(read).await;
    let entries = entries.map_err(|error| failed(error.to_string()))?;
    let numbered = (first..=last).zip(entries);
    let contiguous = numbered.take_while(|(id, entry)| entry.entry == *id);
    let bodies: Vec<_> = contiguous.map(|(_, entry)| entry.body).collect();
    match bodies.is_empty() {
        true => Err(failed(format!("storage returned no entry {first}"))),
        false => Ok(bodies),
    }
}

/// Pulsar's reader requires the format version. A file has no such metadata.
fn attributes(store: &Store, source: &Source) -> Attributes {
    if matches!(store.kind, Kind::Directory(_)) {
        return Attributes::new();
    }
    let metadata = |key: &'static str, value: String| (Attribute::Metadata(key.into()), value);
    Attributes::from_iter([
        metadata("s3managedledgeroffloaderformatversion", "1".to_owned()),
        metadata("managedledgername", source.log_name.clone()),
    ])
}
