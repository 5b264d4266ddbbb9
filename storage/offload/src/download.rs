//! Downloads and checks an index, one block, or consecutive blocks with one request.

use crate::errors;
use crate::format::{Block, Index};
use crate::offloader::{Shared, joined};
use crate::stores::{Kind, Store};
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, TryStreamExt};
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStoreExt};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::{Mutex, oneshot};

/// The index of a ledger of more than 2 TB.
const INDEX_BYTES_MAX: u64 = 64 * 1024 * 1024;

pub(crate) async fn index(shared: &Shared, objects: &LedgerObjects) -> Result<Index, OffloadError> {
    let request = |store| index_from(shared, store, objects.index_key());
    shared.stores.with_any_key(objects, request).await
}

async fn index_from(
    shared: &Shared,
    store: Arc<Store>,
    key: String,
) -> Result<Index, OffloadError> {
    let _permit = store.downloads.acquire().await;
    let download = async {
        let response = store.objects.get(&Path::from(&*key)).await?;
        match response.meta.size <= INDEX_BYTES_MAX {
            true => response.bytes().await,
            false => Ok(Bytes::new()),
        }
    };
    let bytes = shared.counters.index_reads.measure(download).await;
    let bytes = bytes.map_err(|error| errors::convert(&key, &error))?;
    Index::decode(&bytes).ok_or_else(|| OffloadError::Damaged(format!("{key} is damaged")))
}

/// Starts the download of the blocks `numbers`, which must exist. Each has its own result, as soon
/// as its bytes have arrived.
pub(crate) fn blocks(
    shared: &Arc<Shared>,
    objects: &LedgerObjects,
    index: &Arc<Index>,
    numbers: Range<usize>,
) -> Vec<impl Future<Output = Result<Block, OffloadError>> + use<>> {
    let (mut parts, mut blocks) = (Vec::new(), Vec::new());
    for number in numbers {
        let (range, (sender, receiver)) = (index.range_of(number), oneshot::channel());
        let range = range.unwrap_or_default();
        let (index, key, offset) = (Arc::clone(index), objects.data_key(), range.start);
        parts.push(Part { range, sender });
        blocks.push(async move {
            Block::decode(&index, number, joined(receiver.await)?).ok_or_else(|| {
                let block = format!("the block at offset {offset} of {key}");
                OffloadError::Damaged(format!("{block} does not match its checksum"))
            })
        });
    }
    let (shared, objects) = (Arc::clone(shared), objects.clone());
    tokio::spawn(async move {
        let parts = Mutex::new(parts.into_iter());
        let request = |store| download(&shared, store, objects.data_key(), &parts);
        if let Err(error) = shared.stores.with_any_key(&objects, request).await {
            parts
                .lock()
                .await
                .by_ref()
                .for_each(|part| drop(part.sender.send(Err(error.clone()))));
        }
    });
    blocks
}

/// The bytes of one block in a download.
struct Part {
    range: Range<u64>,
    sender: oneshot::Sender<Result<Bytes, OffloadError>>,
}

/// The parts that have not been sent yet.
type Parts = std::vec::IntoIter<Part>;

async fn download(
    shared: &Shared,
    store: Arc<Store>,
    key: String,
    parts: &Mutex<Parts>,
) -> Result<(), OffloadError> {
    let parts = &mut *parts.lock().await;
    let path = Path::from(&*key);
    let _permit = store.downloads.acquire().await;
    let download = async {
        // A file would be streamed in small pieces, and has no cost per request to save.
        if let Kind::Directory(_) = store.kind {
            while let Some(part) = parts.as_slice().first() {
                let bytes = store.objects.get_range(&path, part.range.clone()).await?;
                send_next(parts, bytes);
            }
        }
        let (Some(first), Some(last)) = (parts.as_slice().first(), parts.as_slice().last()) else {
            return Ok(());
        };
        let options = GetOptions::new().with_range(Some(first.range.start..last.range.end));
        let response = store.objects.get_opts(&path, options).await?;
        split(response.into_stream(), parts).await
    };
    let result = shared.counters.data_reads.measure(download).await;
    result.map_err(|error| errors::convert(&key, &error))
}

/// Cuts a response into its parts. Those past its end come out short, and fail their checksums.
async fn split<E>(
    mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    parts: &mut Parts,
) -> Result<(), E> {
    let (mut chunk, mut has_ended) = (Bytes::new(), false);
    while let Some(part) = parts.as_slice().first() {
        let size = (part.range.end - part.range.start) as usize;
        let mut bytes = BytesMut::with_capacity(size);
        while bytes.len() < size && !has_ended {
            bytes.extend_from_slice(&chunk.split_to(chunk.len().min(size - bytes.len())));
            if bytes.len() < size {
                let next = body.try_next().await?;
                has_ended = next.is_none();
                chunk = next.unwrap_or_default();
            }
        }
        send_next(parts, bytes.freeze());
    }
    // A connection is reused only if its response was read to the end.
    while !has_ended && body.try_next().await?.is_some() {}
    Ok(())
}

fn send_next(parts: &mut Parts, bytes: Bytes) {
    if let Some(part) = parts.next() {
        let _ = part.sender.send(Ok(bytes));
    }
}

#[cfg(test)]
mod tests;
