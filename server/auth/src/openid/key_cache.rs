//! The keys of one issuer. At most one fetch runs at a time, a second after the previous one at the
//! earliest, and every request that waits shares its result.

use super::key_set::{self, KeySet, PublishedKey};
use crate::{OpenIdSettings, Rejection};
use hulse_credentials::issuer::{IssuerClient, is_https};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// The least time between two fetches.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

pub(super) const UNKNOWN_KEY: Rejection = Rejection::new(
    "ERROR_RETRIEVING_PUBLIC_KEY",
    "the issuer does not publish the token's key",
);

pub(super) struct KeyCache {
    issuer: String,
    settings: Arc<OpenIdSettings>,
    client: IssuerClient,
    state: Mutex<State>,
    /// Held by the task that fetches.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    /// The keys and when they arrived.
    keys: Option<(KeySet, Instant)>,
    /// When the last fetch ended.
    attempted_at: Option<Instant>,
    /// Why the last fetch failed.
    failure: Option<Rejection>,
}

/// What the cache knew at the time of a request.
enum Lookup {
    /// The key and its age.
    Found(Arc<PublishedKey>, Duration),
    Missing(Rejection),
    NeedsFetch,
}

impl KeyCache {
    pub fn new(issuer: String, settings: Arc<OpenIdSettings>, client: IssuerClient) -> KeyCache {
        KeyCache {
            issuer,
            settings,
            client,
            state: Mutex::default(),
            fetching: Arc::default(),
        }
    }

    pub async fn key(self: &Arc<Self>, id: &str) -> Result<Arc<PublishedKey>, Rejection> {
        let asked_at = Instant::now();
        let mut lookup = self.look_up(id, asked_at);
        if let Lookup::Found(_, age) = &lookup
            && *age >= self.settings.refresh_after
            && let Ok(turn) = Arc::clone(&self.fetching).try_lock_owned()
        {
            drop(self.start_fetch(turn));
        }
        if let Lookup::NeedsFetch = lookup {
            let turn = Arc::clone(&self.fetching).lock_owned().await;
            if let Lookup::NeedsFetch = self.look_up(id, asked_at) {
                drop(self.start_fetch(turn).await);
            }
            lookup = self.look_up(id, asked_at);
        }
        match lookup {
            Lookup::Found(key, _) => Ok(key),
            Lookup::Missing(rejection) => Err(rejection),
            Lookup::NeedsFetch => Err(UNKNOWN_KEY),
        }
    }

    fn look_up(&self, id: &str, asked_at: Instant) -> Lookup {
        let state = self.state();
        if let Some((keys, fetched_at)) = &state.keys {
            let age = asked_at.saturating_duration_since(*fetched_at);
            match keys.get(id) {
                _ if age > self.settings.expire_after => {}
                Some(key) => return Lookup::Found(Arc::clone(key), age),
                None if age < self.settings.miss_refresh_after => {
                    return Lookup::Missing(UNKNOWN_KEY);
                }
                None => {}
            }
        }
        match state.attempted_at {
            Some(at) if at >= asked_at => Lookup::Missing(state.failure.unwrap_or(UNKNOWN_KEY)),
            _ => Lookup::NeedsFetch,
        }
    }

    /// Fetches in a task, so that a client cannot cancel a fetch and start another.
    fn start_fetch(self: &Arc<Self>, turn: OwnedMutexGuard<()>) -> JoinHandle<()> {
        let cache = Arc::clone(self);
        tokio::spawn(async move {
            let _turn = turn;
            let previous = cache.state().attempted_at;
            if let Some(previous) = previous {
                sleep_until(previous + FETCH_INTERVAL_MIN).await;
            }
            let result = cache.fetch().await;
            let (mut state, now) = (cache.state(), Instant::now());
            state.attempted_at = Some(now);
            match result {
                Ok(keys) => (state.keys, state.failure) = (Some((keys, now)), None),
                Err((code, cause)) => {
                    tracing::warn!(
                        "cannot fetch the keys of the issuer {}: {cause}",
                        cache.issuer
                    );
                    let text = "the keys of the token's issuer cannot be fetched";
                    state.failure = Some(Rejection::new(code, text));
                }
            }
        })
    }

    /// An error is Pulsar's reason label and the cause.
    async fn fetch(&self) -> Result<KeySet, (&'static str, String)> {
        let no_metadata = |cause| ("ERROR_RETRIEVING_PROVIDER_METADATA", cause);
        let no_keys = |cause| ("ERROR_RETRIEVING_PUBLIC_KEY", cause);
        let metadata = self
            .client
            .discover(&self.issuer)
            .await
            .map_err(no_metadata)?;
        if metadata["issuer"] != self.issuer.as_str() {
            let cause = "its discovery document names another issuer";
            return Err(("ISSUER_MISMATCH", cause.to_owned()));
        }
        let url = metadata["jwks_uri"].as_str().unwrap_or_default();
        let is_secure = is_https(url).map_err(|cause| no_metadata(format!("jwks_uri: {cause}")))?;
        if self.settings.require_https && !is_secure {
            return Err(no_metadata("jwks_uri does not use https".to_owned()));
        }
        let document = self.client.get(url).await.map_err(no_keys)?;
        key_set::parse(&document).ok_or_else(|| no_keys("the response is not a key set".to_owned()))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
