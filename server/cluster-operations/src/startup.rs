//! What a broker or bookie waits for when it starts, so that the order of starts does not matter.
//! Nothing here changes the metadata store.

use hulse_auto_recovery::{Error, Store};
use hulse_metadata_store::{Expect, MetadataError};
use hulse_remote_metadata::FULL;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Repeats a check for as long as it returns a reason to wait.
pub async fn wait_while<E, F>(mut check: impl FnMut() -> F) -> Result<(), E>
where
    F: Future<Output = Result<Option<String>, E>>,
{
    let mut logged: Option<(String, Instant)> = None;
    while let Some(reason) = check().await? {
        let is_due =
            |(last, at): &(String, Instant)| *last != reason || at.elapsed() > LOG_INTERVAL;
        if logged.as_ref().is_none_or(is_due) {
            tracing::warn!("waiting to start: {reason}");
            logged = Some((reason, Instant::now()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Why a bookie cannot start on this store yet.
pub async fn obstacle_to_bookie(store: &Store) -> Result<Option<String>, Error> {
    match hulse_auto_recovery::instance_id(store).await {
        Ok(_) => obstacle_to_writes(store).await,
        Err(Error::Failed(reason)) => Ok(Some(reason)),
        Err(error) => passing(error),
    }
}

/// Why the store takes no writes for now. A full etcd also refuses one whose condition is not met.
pub async fn obstacle_to_writes(store: &Store) -> Result<Option<String>, Error> {
    let impossible = Expect::Version(-1);
    let probe = store.write("/hulse", bytes::Bytes::new(), impossible).await;
    probe
        .map_err(Error::from)
        .map_or_else(passing, |_| Ok(None))
}

fn passing(error: Error) -> Result<Option<String>, Error> {
    match error {
        Error::Metadata(MetadataError::Io(_, reason)) if reason == FULL => Ok(Some(reason)),
        Error::Metadata(MetadataError::Timeout(_)) => Ok(Some(error.to_string())),
        _ => Err(error),
    }
}
