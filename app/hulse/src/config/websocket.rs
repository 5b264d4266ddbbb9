//! The keys of the WebSocket API.

use super::setters::{Setter, boolean, limit, number, set, text};
use hulse_broker::WebSocketSettings;
use std::time::Duration;

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("webSocketServiceEnabled", |s, v| set(&mut s.websocket.is_enabled, boolean(v))),
    ("webSocketMaxTextFrameSize", |s, v| set(&mut s.websocket.frame_bytes_max, number(v))),
    ("webSocketSessionIdleTimeoutMillis", |s, v| set(&mut s.websocket.idle_timeout, limit(v).map(Duration::from_millis))),
    ("webSocketPingDurationSeconds", |s, v| set(&mut s.websocket.ping_interval, limit(v).map(Duration::from_secs))),
    ("webSocketPulsarClientMemoryLimitInMB", |s, v| set(&mut s.websocket.memory_bytes, limit(v).map(memory_bytes))),
    ("hulse.webSocketAllowedOrigins", |s, v| set(&mut s.websocket.allowed_origins, origins(text(v)?))),
];

fn memory_bytes(megabytes: u64) -> u64 {
    match megabytes {
        0 => WebSocketSettings::default().memory_bytes,
        _ => megabytes << 20,
    }
}

fn origins(list: &str) -> Option<Vec<String>> {
    let origins = list.split(',').map(|it| it.trim().trim_end_matches('/'));
    let checked = origins.filter(|it| !it.is_empty()).map(|origin| {
        let is_origin =
            (origin.split_once("://")).is_some_and(|(_, host)| !host.contains(['/', '*']));
        (is_origin || origin == "*").then(|| origin.to_owned())
    });
    checked.collect()
}
