//! Lists the copies of one log, whose keys have a common prefix.

use crate::offloader::Shared;
use crate::stores::Kind;
use crate::{download, errors};
use futures_util::{StreamExt, TryStreamExt, future, stream};
use hulse_managed_ledger::offload::{FoundCopy, LedgerObjects, OffloadError};
use object_store::path::Path;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first half of a UUID, as text.
const PREFIX_LENGTH: usize = 18;

const CONCURRENT_READS: usize = 8;

pub(crate) async fn find(
    shared: &Arc<Shared>,
    like: &LedgerObjects,
) -> Result<Vec<FoundCopy>, OffloadError> {
    let prefix = &like.data_key()[..PREFIX_LENGTH];
    let keys = shared.stores.with_any_key(like, |store| async move {
        let is_sorted = !matches!(store.kind, Kind::Directory(_));
        let all = store.objects.list_with_offset(None, &Path::from(prefix));
        let keys = all.map_ok(|it| it.location.to_string());
        let keys =
            keys.try_take_while(|key| future::ready(Ok(!is_sorted || key.starts_with(prefix))));
        let keys = keys.try_filter(|key| future::ready(key.starts_with(prefix)));
        keys.try_collect::<Vec<_>>()
            .await
            .map_err(|error| errors::convert(prefix, &error))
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

/// The ledger and the second half of the id, from what follows the prefix in either key of a copy.
fn parse(rest: &str) -> Option<(i64, u64)> {
    let (id, ledger) = rest.trim_end_matches("-index").split_once("-ledger-")?;
    Some((
        ledger.parse().ok()?,
        u64::from_str_radix(&id.replace('-', ""), 16).ok()?,
    ))
}
