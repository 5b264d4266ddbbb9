//! Divides a bounded resource among callers, so that none can take it all.
//!
//! A caller's first grant needs only to fit. It gets more only while that leaves as much free as it then
//! holds. So one caller gets half, a second one half of the rest, and something is left for a third.

use super::error::{ApiError, ApiResult};
use hulse_broker::handle::KeyedLimiter;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Half of the time that Pulsar's admin client waits for a response.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Whose share a request uses.
#[derive(Clone, Debug)]
pub struct Account {
    pub name: String,
    pub may_use_reserve: bool,
}

/// A resource, counted in units such as requests or bytes.
pub struct FairShare {
    capacity: u64,
    /// The part of the capacity that only some accounts may use.
    reserve: u64,
    /// What a refusal calls the resource, with the setting that raises it.
    description: &'static str,
    usage: Mutex<Usage>,
    /// Keeps an account's waiting requests in order, so that a release wakes only the first.
    queues: KeyedLimiter,
    released: Notify,
}

#[derive(Default)]
struct Usage {
    total: u64,
    by_account: BTreeMap<String, u64>,
}

/// What one request holds. It is released on drop.
pub struct Grant {
    resource: Arc<FairShare>,
    account: Account,
    amount: u64,
}

impl FairShare {
    pub fn new(capacity: u64, reserve: u64, description: &'static str) -> Arc<FairShare> {
        Arc::new(FairShare {
            capacity,
            reserve,
            description,
            usage: Mutex::default(),
            queues: KeyedLimiter::new(1),
            released: Notify::new(),
        })
    }

    /// The most that any one account is sure to get while the resource is unused.
    pub fn unreserved(&self) -> u64 {
        self.capacity - self.reserve
    }

    /// `None` if the account's share has no room, or an earlier request of it waits.
    pub fn try_acquire(self: &Arc<Self>, account: &Account, amount: u64) -> Option<Grant> {
        let mut grant = self.empty_grant(account);
        let is_first = self.queues.users(&account.name) == 0;
        (is_first && grant.resize(amount).is_ok()).then_some(grant)
    }

    /// Waits for the account's share to have room. Returns 503 after [`WAIT_MAX`].
    pub async fn acquire(self: &Arc<Self>, account: &Account, amount: u64) -> ApiResult<Grant> {
        if let Some(grant) = self.try_acquire(account, amount) {
            return Ok(grant);
        }
        let mut grant = self.empty_grant(account);
        let wait = async {
            let _turn = self.queues.acquire(&account.name).await;
            loop {
                // Created first, so that no release is missed.
                let released = self.released.notified();
                if grant.resize(amount).is_ok() {
                    return;
                }
                released.await;
            }
        };
        match timeout(WAIT_MAX, wait).await {
            Ok(()) => Ok(grant),
            Err(_) => Err(self.refusal()),
        }
    }

    /// A grant of nothing, to be [resized](Grant::resize).
    pub fn empty_grant(self: &Arc<Self>, account: &Account) -> Grant {
        Grant {
            resource: Arc::clone(self),
            account: account.clone(),
            amount: 0,
        }
    }

    fn refusal(&self) -> ApiError {
        let text = format!("the caller's share of {} is used up", self.description);
        ApiError::new(503, text)
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Grant {
    /// Changes the amount without waiting. Only an increase can fail, with 503.
    pub fn resize(&mut self, amount: u64) -> ApiResult<()> {
        if amount == self.amount {
            return Ok(());
        }
        let (resource, name) = (&self.resource, &self.account.name);
        let mut usage = resource.usage();
        let in_other_grants = usage.by_account.get(name).copied().unwrap_or(0) - self.amount;
        let held = in_other_grants + amount;
        let total = usage.total - self.amount + amount;
        let is_increase = amount > self.amount;
        if is_increase {
            let limit = if self.account.may_use_reserve {
                resource.capacity
            } else {
                resource.unreserved()
            };
            let must_stay_free = if in_other_grants > 0 { held } else { 0 };
            if total + must_stay_free > limit {
                return Err(resource.refusal());
            }
        }
        usage.total = total;
        if held > 0 {
            usage.by_account.insert(name.clone(), held);
        } else {
            usage.by_account.remove(name);
        }
        drop(usage);
        if !is_increase {
            resource.released.notify_waiters();
        }
        self.amount = amount;
        Ok(())
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        // A decrease cannot fail.
        _ = self.resize(0);
    }
}

#[cfg(test)]
mod tests;
