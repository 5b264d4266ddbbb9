//! A storage node that serves BookKeeper's protocol.
//!
//! ```text
//!   connection ──writes──▶ journal thread (one write, one fsync)
//!        └───────reads───▶ reader threads
//! ```
//!
//! The rules for requests are in [`hulse_bookie::node`]. Start with [`Server`], then `connection`.
//! [`node`] makes a server a member of a cluster.

mod connection;
mod directory;
mod disk_monitor;
mod held_calls;
mod long_polls;
mod metrics;
mod mode;
pub mod node;
mod restore_checks;
mod server;
mod settings;
mod store;

pub use directory::DataDirectory;
pub use disk_monitor::DiskSpace;
pub use mode::ReadOnlyReason;
pub use server::{Handle, Server};
pub use settings::{Settings, StartError};
