//! The credentials and TLS settings of all benchmark clients.

use hulse_connection::{Connection, ConnectionError, ConnectionSettings};
use std::sync::OnceLock;

static SETTINGS: OnceLock<ConnectionSettings> = OnceLock::new();

/// Must precede the first connection.
pub fn configure(settings: ConnectionSettings) {
    SETTINGS.get_or_init(|| settings);
}

pub fn settings() -> &'static ConnectionSettings {
    SETTINGS.get_or_init(ConnectionSettings::default)
}

pub async fn open(url: &str) -> Result<Connection, ConnectionError> {
    Connection::open_with_settings(url, settings().clone()).await
}
