//! Refuses the versions of etcd that Hulse cannot use, and warns of those with known faults.

use super::channel::Channel;
use super::proto::{StatusRequest, StatusResponse};
use crate::connection::Failure;
use hulse_metadata_store::MetadataError;
use std::sync::Once;

/// A server that tells its version only to its root user passes.
pub(super) async fn check(channel: &Channel) -> Result<(), Failure> {
    static WARNING: Once = Once::new();
    let status = channel
        .call("Maintenance/Status", "/", StatusRequest {})
        .await;
    let version = status.map_or(String::new(), |it: StatusResponse| it.version);
    let numbers = version
        .split(['.', '-'])
        .map_while(|it| it.parse::<u32>().ok());
    let fault = match Vec::from_iter(numbers)[..] {
        [0..3, ..] | [3, 0..4, ..] => {
            let reason = format!("etcd has version {version}; Hulse needs 3.4 or later");
            return Err(MetadataError::Io("/".to_owned(), reason).into());
        }
        [3, 5, 0..3, ..] => "can lose writes in a crash, and refuses deletions when it is full",
        [3, 4, 0..23, ..] | [3, 5, 0..7, ..] => "refuses deletions when it is full",
        [3, 4, 0..42, ..] | [3, 5, 0..28, ..] | [3, 6, 0..9, ..] => {
            "can answer with stale data after a pause or a change of its leader"
        }
        _ => return Ok(()),
    };
    WARNING
        .call_once(|| tracing::warn!("etcd {version} {fault}: use 3.4.42, 3.5.28, 3.6.9 or later"));
    Ok(())
}
