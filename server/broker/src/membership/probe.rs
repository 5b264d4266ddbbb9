//! Notices that another broker's process has died before its session expires.
//!
//! A client that is sent to a dead owner retries with a doubling delay, and can miss the new owner
//! by many seconds. A lookup that waits instead is answered as soon as there is one. The probe only
//! delays answers; it never moves a bundle.

use hulse_ownership::BrokerAddress;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// Allows for a store that expires sessions late.
const EXPIRY_MARGIN: Duration = Duration::from_secs(3);

/// Connects to other brokers' HTTP ports on behalf of lookups.
pub struct Prober {
    session_timeout: Duration,
    /// By `host:port`. A probe holds its lock, so concurrent lookups share it.
    results: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Probed>>>>,
}

#[derive(Default)]
struct Probed {
    at: Option<Instant>,
    refused_since: Option<Instant>,
}

impl Prober {
    /// How long a result is valid, and how long a probe may take. Less than the 100 ms after which
    /// clients look up a topic whose connection has closed.
    pub const INTERVAL: Duration = Duration::from_millis(50);

    pub fn new(session_timeout: Duration) -> Prober {
        Prober {
            session_timeout,
            results: Mutex::default(),
        }
    }

    /// Whether a broker refuses connections. One that is still registered after doing so for a whole
    /// session is alive, and only unreachable from here.
    pub async fn appears_dead(&self, broker: &BrokerAddress) -> bool {
        let Some(address) = http_address(broker) else {
            return false;
        };
        let result = {
            let mut results = self.results.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(results.entry(address.to_owned()).or_default())
        };
        let mut result = result.lock().await;
        if result.at.is_none_or(|at| at.elapsed() >= Prober::INTERVAL) {
            let connected = timeout(Prober::INTERVAL, TcpStream::connect(address)).await;
            let is_refused =
                matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused);
            let now = Instant::now();
            result.at = Some(now);
            result.refused_since = is_refused.then(|| result.refused_since.unwrap_or(now));
        }
        let patience = self.session_timeout + EXPIRY_MARGIN;
        (result.refused_since).is_some_and(|since| since.elapsed() < patience)
    }

    /// Forgets a dead broker once it has been replaced, so that its next death is noticed too.
    pub fn forget(&self, broker: &BrokerAddress) {
        if let Some(address) = http_address(broker) {
            let mut results = self.results.lock().unwrap_or_else(PoisonError::into_inner);
            results.remove(address);
        }
    }
}

fn http_address(broker: &BrokerAddress) -> Option<&str> {
    let url = broker.web_url.as_ref().or(broker.web_url_tls.as_ref())?;
    url.split_once("://").map(|(_, address)| address)
}
