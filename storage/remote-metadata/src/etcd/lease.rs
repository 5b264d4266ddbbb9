//! The lease that stands for a session. A full etcd grants none, so a session may start without one
//! and get it with its first ephemeral key.

use super::channel::{Channel, FULL};
use super::proto::{LeaseGrantRequest, LeaseRequest, LeaseResponse};
use crate::connection::{Failure, Server};
use hulse_metadata_store::MetadataError;
use std::time::Duration;
use tokio::sync::Mutex;

const NOT_GRANTED: i64 = 0;

pub(crate) struct Lease {
    /// Locked during a grant. A renewal that finds no lease thus began before any grant did, and
    /// the deadline that is measured from it holds for that lease too.
    id: Mutex<i64>,
    time_to_live: Duration,
}

impl Lease {
    pub(super) async fn open(channel: &Channel, timeout: Duration) -> Result<Lease, Failure> {
        // Leases have whole seconds. Rounding down keeps a failover within the timeout.
        let requested = Duration::from_secs(timeout.as_secs().max(1));
        let (id, time_to_live) = match grant(channel, "/", requested).await {
            Err(Failure::Rejected(MetadataError::Io(_, reason))) if reason == FULL => {
                (NOT_GRANTED, requested)
            }
            result => result?,
        };
        let id = Mutex::new(id);
        Ok(Lease { id, time_to_live })
    }

    pub(super) fn time_to_live(&self) -> Duration {
        self.time_to_live
    }

    /// The id for an ephemeral key at `path`.
    pub(super) async fn id(&self, channel: &Channel, path: &str) -> Result<i64, Failure> {
        let mut id = self.id.lock().await;
        if *id == NOT_GRANTED {
            (*id, _) = grant(channel, path, self.time_to_live).await?;
        }
        Ok(*id)
    }

    /// Without a lease, this only proves contact with the leader.
    pub(super) async fn renew(&self, channel: &Channel) -> Result<(), Failure> {
        let id = *self.id.lock().await;
        let renew = channel.call("Lease/LeaseKeepAlive", "/", LeaseRequest { id });
        match renew.await? {
            LeaseResponse { ttl: ..=0, .. } if id != NOT_GRANTED => Err(Failure::Expired),
            _ => Ok(()),
        }
    }

    pub async fn revoke(&self, server: Server<'_>) -> Result<(), Failure> {
        let id = *self.id.lock().await;
        if id != NOT_GRANTED {
            let (channel, request) = (Channel::connect(server).await?, LeaseRequest { id });
            let _: LeaseResponse = channel.call("Lease/LeaseRevoke", "/", request).await?;
        }
        Ok(())
    }
}

/// Returns the id and the time to live, which is at least the requested one.
async fn grant(channel: &Channel, path: &str, ttl: Duration) -> Result<(i64, Duration), Failure> {
    let ttl = ttl.as_secs().cast_signed();
    let request = LeaseGrantRequest { ttl };
    let lease: LeaseResponse = channel.call("Lease/LeaseGrant", path, request).await?;
    Ok((lease.id, Duration::from_secs(lease.ttl.unsigned_abs())))
}
