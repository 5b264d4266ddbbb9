//! `hulse takeover`: converts the stored state of a stopped Apache Pulsar cluster for Hulse's brokers,
//! and back. Messages stay where they are.
//!
//! Both directions work alike. `walk` reads each topic into a `log::Log` with one side's reader (`pulsar`
//! or `hulse`), writes it with the other side's writer, reads that back and compares. The result is not
//! stored in the nodes, but in a `change_log` of their old and new values. Only when all topics are in it are
//! the nodes changed. So a refusal changes nothing, and resuming or undoing only replays the change log.
//!
//! Start with [`Takeover`], then `commands`.

mod change_log;
mod commands;
mod compacted;
mod context;
mod dead_letters;
mod expiry;
mod hulse;
mod ledgers;
mod log;
mod policies;
mod pulsar;
mod report;
mod schemas;
mod settings;
mod state;
mod walk;

pub use commands::Command;
pub use context::{LedgerStores, Settings, Takeover};
pub use report::{Event, Finding, FindingKind, Summary};
