//! The limits of the HTTP server that follow from the settings, and the resources that its callers share.

use super::bodies::{LARGE_AND_PARSED_BYTES_MAX, SMALL_BODY_BYTES};
use super::fair_share::FairShare;
use super::response_memory::ResponseBudget;
use hulse_broker::{Budget, HttpSettings};
use std::sync::Arc;

/// A connection's read buffer, which must hold a request's line and headers.
pub const CONNECTION_BUFFER_BYTES: usize = 64 * 1024;

/// One more scrape may be in progress for each so many bytes of the response memory.
const RESPONSE_BYTES_PER_SCRAPE: u64 = 48 * 1024 * 1024;

/// What the callers of the HTTP server share.
pub struct Shares {
    /// The requests that are being read or handled.
    pub requests: Arc<FairShare>,
    /// The bytes of the responses that are being built or sent.
    pub response_memory: Arc<ResponseBudget>,
    /// The scrapes that are being collected or sent.
    pub scrapes: Arc<FairShare>,
}

impl Shares {
    pub fn new(settings: &HttpSettings) -> Shares {
        let requests = requests_max(settings) as u64;
        Shares {
            requests: FairShare::new(
                requests,
                requests / 8,
                "the concurrent HTTP requests (maxConcurrentHttpRequests)",
            ),
            response_memory: Arc::new(ResponseBudget::new(settings.response_bytes_max)),
            scrapes: FairShare::new(
                settings.response_bytes_max / RESPONSE_BYTES_PER_SCRAPE,
                0,
                "the concurrent scrapes (hulse.httpResponseMemoryMb)",
            ),
        }
    }
}

pub fn connections_max(settings: &HttpSettings) -> usize {
    let files = hulse_broker::handle::http_files_max();
    settings.connections_max.map_or(files, |max| max.min(files))
}

/// At most half of the connections have an admitted request, so that a new one can always replace another.
fn requests_max(settings: &HttpSettings) -> usize {
    let half = connections_max(settings).div_ceil(2);
    settings.requests_max.map_or(half, |max| max.min(half))
}

/// The memory budgets of the HTTP server.
#[must_use]
pub fn budgets(settings: &HttpSettings) -> [Budget; 3] {
    let small_bodies = requests_max(settings) as u64 * SMALL_BODY_BYTES;
    [
        Budget {
            description: "HTTP connections",
            bytes: connections_max(settings) as u64 * CONNECTION_BUFFER_BYTES as u64,
            key: Some("maxHttpServerConnections"),
        },
        Budget {
            description: "HTTP request bodies",
            bytes: small_bodies + LARGE_AND_PARSED_BYTES_MAX,
            key: Some("maxConcurrentHttpRequests"),
        },
        Budget {
            description: "messages returned over HTTP, and other responses",
            bytes: settings.response_bytes_max,
            key: Some("hulse.httpResponseMemoryMb"),
        },
    ]
}
