//! Configuration with Pulsar's keys. In increasing precedence: a `.properties` file, the
//! environment (`PULSAR_PREFIX_<key>`) and `--set key=value`.
//!
//! [`table`] lists every key. A key takes effect only if it is in [`setters`]. The table classifies
//! all other keys and [`check()`] reports or rejects them, so that no setting is silently ignored.
//!
//! To support a key, give it the class `works` (or `partly` with a note) and its bounds in
//! `keys.tsv`, add it to `setters.rs`, and remove it from `guards/tests.rs` if present. Then run
//! `cargo xtask generate` and, for the snapshots in `tests/data/config`, `HULSE_WRITE_GOLDEN=1 cargo
//! test -p hulse config`. A key that only `hulse broker` supports goes into `broker-keys.tsv` and
//! `cluster.rs`.

mod addresses;
mod authentication;
mod authorization;
pub mod bookie;
mod check;
mod cluster;
mod compaction;
mod dynamic;
mod entry_metadata;
mod error;
mod http;
mod kind;
mod layers;
mod listing;
mod nats;
mod offload;
pub mod properties;
mod replicated_subscriptions;
mod replication;
pub mod secrets;
mod setters;
mod spelling;
pub mod store_file;
mod table;
mod tls;
mod websocket;

pub use check::{ValidConfig, check};
pub use cluster::StoreSettings;
pub use dynamic::parser as dynamic_parser;
pub use error::{ConfigError, ConfigErrors};
pub use layers::{Origin, RawConfig};
pub use listing::{KeySelection, Row, as_json, as_text, rows, values};
pub use table::Deployment;

#[cfg(test)]
mod tests;
