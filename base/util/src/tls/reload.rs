//! A configuration that follows its files.

use crate::tls::{Error, files};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Settings that name files.
pub(crate) trait Source {
    type Loaded;

    fn files(&self) -> Vec<&Path>;
    fn refresh_interval(&self) -> Duration;
    fn load(&self) -> Result<Self::Loaded, Error>;
}

/// Checks the files when a connection starts, at most once per refresh interval.
pub(crate) struct Reloading<S: Source> {
    source: S,
    state: Mutex<State<S::Loaded>>,
}

struct State<T> {
    loaded: Arc<T>,
    checked_at: Instant,
    /// Of the contents last seen, whether or not they could be loaded.
    hash: u64,
}

/// Contents are compared, because a swapped symbolic link or a copy may keep the time stamp.
fn hash(source: &impl Source) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in source.files() {
        files::read(path).ok().hash(&mut hasher);
    }
    hasher.finish()
}

impl<S: Source> Reloading<S> {
    pub fn new(source: S) -> Result<Reloading<S>, Error> {
        let state = Mutex::new(State {
            hash: hash(&source),
            loaded: Arc::new(source.load()?),
            checked_at: Instant::now(),
        });
        Ok(Reloading { source, state })
    }

    pub fn source(&self) -> &S {
        &self.source
    }

    pub fn current(&self) -> Arc<S::Loaded> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.checked_at.elapsed() >= self.source.refresh_interval() {
            state.checked_at = Instant::now();
            let hash = hash(&self.source);
            if std::mem::replace(&mut state.hash, hash) != hash {
                match self.source.load() {
                    Ok(loaded) => {
                        state.loaded = Arc::new(loaded);
                        tracing::info!("reloaded the TLS files {:?}", self.source.files());
                    }
                    Err(error) => tracing::error!(
                        "cannot reload the TLS files, so the previous ones stay in use: {error}"
                    ),
                }
            }
        }
        Arc::clone(&state.loaded)
    }
}
