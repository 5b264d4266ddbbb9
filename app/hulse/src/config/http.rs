//! The limits of the HTTP server.

use super::setters::{Setter, limit, set};

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("maxHttpServerConnections", |s, v| set(&mut s.http.connections_max, limit(v).map(unless_zero))),
    ("maxConcurrentHttpRequests", |s, v| set(&mut s.http.requests_max, limit(v).map(unless_zero))),
    ("hulse.httpResponseMemoryMb", |s, v| set(&mut s.http.response_bytes_max, limit(v).map(|megabytes: u64| megabytes << 20))),
];

fn unless_zero(count: u64) -> Option<usize> {
    usize::try_from(count).ok().filter(|count| *count > 0)
}
