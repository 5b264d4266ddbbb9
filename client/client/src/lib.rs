//! A memory-aware Apache Pulsar client.

mod encryption;
mod memory;
pub mod schema;
mod staging;

pub use encryption::{EncryptionError, KeyReader, Keys};
pub use memory::{Memory, MemoryUsage};
pub use schema::Schema;
pub use staging::{Coverage, CoverageState, Staging};
