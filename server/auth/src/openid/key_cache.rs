//! The keys of one issuer. At most one fetch runs at a time, a second after the previous one at the
//! earliest, and every request that waits shares its result.

use super::key_set::PublishedKey;
use super::source::{Published, Source};
use crate::{OpenIdSettings, Rejection};
use hulse_util::credentials::issuer::IssuerClient;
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

pub(super) const UNKNOWN_ISSUER: Rejection =
    Rejection::new("UNSUPPORTED_ISSUER", "the token's issuer is not allowed");

pub(super) struct KeyCache {
    source: Source,
    settings: Arc<OpenIdSettings>,
    client: IssuerClient,
    state: Mutex<State>,
    /// Held by the task that fetches.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    /// The keys and when they arrived.
    keys: Option<(Published, Instant)>,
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
    pub fn new(source: Source, settings: Arc<OpenIdSettings>, client: IssuerClient) -> KeyCache {
        KeyCache {
            source,
            settings,
            client,
            state: Mutex::default(),
            fetching: Arc::default(),
        }
    }

    pub async fn key(
        self: &Arc<Self>,
        issuer: &str,
        id: &str,
    ) -> Result<Arc<PublishedKey>, Rejection> {
        let asked_at = Instant::now();
        let mut lookup = self.look_up(issuer, id, asked_at);
        if let Lookup::Found(_, age) = &lookup
            && *age >= self.settings.refresh_after
            && let Ok(turn) = Arc::clone(&self.fetching).try_lock_owned()
        {
            drop(self.start_fetch(turn));
        }
        if let Lookup::NeedsFetch = lookup {
            let turn = Arc::clone(&self.fetching).lock_owned().await;
            if let Lookup::NeedsFetch = self.look_up(issuer, id, asked_at) {
                drop(self.start_fetch(turn).await);
            }
            lookup = self.look_up(issuer, id, asked_at);
        }
        match lookup {
            Lookup::Found(key, _) => Ok(key),
            Lookup::Missing(rejection) => Err(rejection),
            Lookup::NeedsFetch => Err(UNKNOWN_KEY),
        }
    }

    fn look_up(&self, issuer: &str, id: &str, asked_at: Instant) -> Lookup {
        let state = self.state();
        let mut unknown = UNKNOWN_KEY;
        if let Some((published, fetched_at)) = &state.keys {
            let is_issuer = published.issuer == issuer;
            if !is_issuer {
                unknown = UNKNOWN_ISSUER;
            }
            let age = asked_at.saturating_duration_since(*fetched_at);
            match published.keys.get(id).filter(|_| is_issuer) {
                _ if age > self.settings.expire_after => {}
                Some(key) => return Lookup::Found(Arc::clone(key), age),
                None if age < self.settings.miss_refresh_after => {
                    return Lookup::Missing(unknown);
                }
                None => {}
            }
        }
        match state.attempted_at {
            Some(at) if at >= asked_at => Lookup::Missing(state.failure.unwrap_or(unknown)),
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
            let require_https = cache.settings.require_https;
            let result = cache.source.fetch(&cache.client, require_https).await;
            let (mut state, now) = (cache.state(), Instant::now());
            state.attempted_at = Some(now);
            match result {
                Ok(keys) => (state.keys, state.failure) = (Some((keys, now)), None),
                Err((code, cause)) => {
                    tracing::warn!(
                        "cannot fetch the keys of the issuer {}: {cause}",
                        cache.source.name()
                    );
                    let text = "the keys of the token's issuer cannot be fetched";
                    state.failure = Some(Rejection::new(code, text));
                }
            }
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
