//! Small helpers.

use hulse_pulsar_wire::proto::KeyValue;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// Locks a mutex. Only an application's callback can panic under a lock, and it leaves the state
/// consistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A random number, for names and jitter.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0)
}

/// Milliseconds since 1970; 0 for an earlier time.
pub(crate) fn unix_millis(time: SystemTime) -> u64 {
    let millis = time.duration_since(UNIX_EPOCH).map(|it| it.as_millis());
    u64::try_from(millis.unwrap_or(0)).unwrap_or(u64::MAX)
}

/// Sets a property, replacing any earlier value.
pub(crate) fn set_property(properties: &mut Vec<KeyValue>, key: String, value: String) {
    properties.retain(|pair| pair.key() != key);
    properties.push(KeyValue {
        key: Some(key),
        value: Some(value),
    });
}

/// Calls a function of the application, whose panic must not end a task of the client.
pub(crate) fn call_hook(hook: impl FnOnce()) {
    if std::panic::catch_unwind(std::panic::AssertUnwindSafe(hook)).is_err() {
        tracing::error!("a hook or listener of the application has panicked");
    }
}
