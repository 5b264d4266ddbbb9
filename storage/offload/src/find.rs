//! Lists the copies of one log, whose keys have a common prefix.

use crate::offloader::Shared;
use crate::stores::{Kind, Store};
use crate::{download, errors};
use futures_util::{StreamExt, TryStreamExt, future, stream};
use hulse_managed_ledger::offload::{FoundCopy, LedgerObjects, OffloadError};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first half of a UUID, as text.
const PREFIX_LENGTH: usize = 18;

const CONCURRENT_READS: usize = 8;

/// An empty file in the directory of the `filesystem` driver. It shows that the volume is mounted.
const MOUNTED_MARKER: &str = "hulse-mounted";

pub(crate) async fn find(
    shared: &Arc<Shared>,
    like: &LedgerObjects,
    must_be_complete: bool,
) -> Result<Vec<FoundCopy>, OffloadError> {
    let prefix = &like.data_key()[..PREFIX_LENGTH];
    let keys = shared.stores.with_any_key(like, |store| async move {
        match &store.kind {
            Kind::S3(bucket, _) => list_bucket(bucket, prefix).await,
            Kind::Other(bucket) => list_bucket(bucket.as_ref(), prefix).await,
            Kind::Directory(_) => list_directory(&store, prefix, must_be_complete).await,
        }
    });
    let mut counts = BTreeMap::<(i64, u64), u32>::new();
    for copy in keys
        .await?
        .iter()
        .filter_map(|key| parse(&key[PREFIX_LENGTH..]))
    {
        *counts.entry(copy).or_default() += 1;
    }
    let examined = stream::iter(counts).map(|((ledger, attempt), count)| async move {
        let mut objects = LedgerObjects {
            ledger,
            ..like.clone()
        };
        objects.copy.id.1 = attempt;
        let size = match count {
            2 => Some(download::index(shared, &objects).await?.size()),
            _ => None,
        };
        Ok(FoundCopy {
            ledger,
            id: objects.copy.id,
            size,
        })
    });
    examined.buffered(CONCURRENT_READS).try_collect().await
}

/// Not every store lists keys in order, so the store itself must select them.
async fn list_bucket(
    bucket: &dyn PaginatedListStore,
    prefix: &str,
) -> Result<Vec<String>, OffloadError> {
    let (mut keys, mut page_token) = (Vec::new(), None);
    loop {
        let options = PaginatedListOptions {
            page_token,
            ..PaginatedListOptions::default()
        };
        let page = bucket.list_paginated(Some(prefix), options).await;
        let page = page.map_err(|error| errors::convert(prefix, &error))?;
        let listed = page.result.objects.iter();
        keys.extend(listed.map(|object| object.location.to_string()));
        page_token = page.page_token;
        if page_token.is_none() {
            keys.retain(|key| key.starts_with(prefix));
            return Ok(keys);
        }
    }
}

/// A missing bucket is an error, but a volume that is not mounted looks like one whose files were deleted.
async fn list_directory(
    store: &Store,
    prefix: &str,
    must_be_complete: bool,
) -> Result<Vec<String>, OffloadError> {
    let all = store.objects.list(None);
    let keys = all.map_ok(|object| object.location.to_string());
    let keys =
        keys.try_filter(|key| future::ready(key.starts_with(prefix) || key == MOUNTED_MARKER));
    let keys = keys.try_collect::<Vec<_>>().await;
    let mut keys = keys.map_err(|error| errors::convert(prefix, &error))?;
    let has_marker = keys.extract_if(.., |key| key == MOUNTED_MARKER).count() > 0;
    if has_marker {
        return Ok(keys);
    }
    if !keys.is_empty() {
        // For the topics that have no file left. If it cannot be written, the operator is asked for it.
        let marker = Path::from(MOUNTED_MARKER);
        _ = store.objects.put(&marker, PutPayload::new()).await;
    } else if must_be_complete {
        return Err(OffloadError::Unavailable(format!(
            "the directory of fileSystemURI has none of them. Mount its volume; if that is done, create the empty file {MOUNTED_MARKER} in it"
        )));
    }
    Ok(keys)
}

/// The ledger and the second half of the id, from what follows the prefix in either key of a copy.
fn parse(rest: &str) -> Option<(i64, u64)> {
    let (id, ledger) = rest.trim_end_matches("-index").split_once("-ledger-")?;
    Some((
        ledger.parse().ok()?,
        u64::from_str_radix(&id.replace('-', ""), 16).ok()?,
    ))
}
