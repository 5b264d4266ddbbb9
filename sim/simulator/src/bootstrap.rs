//! Creates the tenant and namespace that a new metadata store needs before topics can be created.
//! The real server writes more keys, for operators and Pulsar's tools.

use crate::transfers::coordinator_keys;
use bytes::Bytes;
use hulse_metadata_store::{
    EmbeddedStore, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest,
};
use hulse_model::WallTime;

const KEYS: [(&str, &str); 2] = [
    (
        "/admin/policies/public",
        r#"{"adminRoles":[],"allowedClusters":["standalone"]}"#,
    ),
    (
        "/admin/policies/public/default",
        r#"{"bundles":{"boundaries":["0x00000000","0xffffffff"],"numBundles":1},"replication_clusters":["standalone"]}"#,
    ),
];

/// Writes any missing keys.
///
/// # Errors
/// The metadata store failed.
pub fn prepare(
    store: &mut EmbeddedStore,
    has_transfers: bool,
    now: WallTime,
) -> Result<(), MetadataError> {
    let keys = KEYS.map(|(path, value)| (path.to_owned(), value.to_owned()));
    let coordinators = has_transfers.then(|| coordinator_keys("standalone"));
    let puts = (0..)
        .zip(keys.into_iter().chain(coordinators.into_iter().flatten()))
        .map(|(op_id, (path, value))| MetadataRequest::Put {
            op_id,
            path,
            value: Bytes::from(value),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        });
    for reply in store.step(now, puts.collect()) {
        match reply {
            MetadataReply::Put {
                result: Err(MetadataError::BadVersion(..)),
                ..
            } => {}
            MetadataReply::Put {
                result: Err(error), ..
            } => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
