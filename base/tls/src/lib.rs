//! TLS settings from PEM files, for listeners and outbound connections.
