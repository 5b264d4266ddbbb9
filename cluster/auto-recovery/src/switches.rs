//! The settings that operators change for a whole cluster, in the keys of BookKeeper's shell.

use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_metadata_store::Expect;

use crate::{Error, Store};

pub(crate) const DISABLE: &str = "disable";
pub(crate) const DELAY: &str = "lostBookieRecoveryDelay";

/// Whether auto-recovery is enabled.
pub async fn is_enabled(store: &Store) -> Result<bool, Error> {
    Ok(store.get(&store.recovery_path(DISABLE)).await?.is_none())
}

/// Whether auto-recovery is enabled, and the metadata is not in doubt after a restore.
pub(crate) async fn may_run(store: &Store) -> Result<bool, Error> {
    let paths = vec![store.recovery_path(DISABLE), restore_path(store.root())];
    Ok(store.get_all(paths).await?.iter().all(Option::is_none))
}

/// Enables or disables auto-recovery.
pub async fn set_enabled(store: &Store, is_enabled: bool) -> Result<(), Error> {
    let path = store.recovery_path(DISABLE);
    match is_enabled {
        true => _ = store.delete(&path, Expect::Anything).await?,
        false => _ = store.write(&path, Bytes::new(), Expect::Absent).await?,
    }
    Ok(())
}

/// How long a bookie may be down before its ledgers are marked, and the version of that setting.
pub async fn delay(store: &Store) -> Result<Option<(Duration, i64)>, Error> {
    let found = store.get(&store.recovery_path(DELAY)).await?;
    Ok(found.and_then(|(value, stat)| {
        let seconds: u32 = std::str::from_utf8(&value).ok()?.trim().parse().ok()?;
        Some((Duration::from_secs(seconds.into()), stat.version))
    }))
}

/// Sets that delay. With [`Expect::Absent`], an existing value stays.
pub async fn set_delay(store: &Store, delay: Duration, expect: Expect) -> Result<(), Error> {
    let (path, value) = (store.recovery_path(DELAY), delay.as_secs().to_string());
    store.write(&path, value.into(), expect).await?;
    Ok(())
}
