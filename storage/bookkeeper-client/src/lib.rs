//! A ledger store on a cluster of bookies: runs `hulse-quorum`'s state machine on tokio.
//!
//! Each shard gets its own state machine and connections, all driven by one task. Start with
//! [`start`], then `driver`.

mod driver;
mod inbox;
mod socket;
mod store;
mod system;

pub use hulse_bookkeeper_wire::DigestType;
pub use hulse_quorum::Settings;
pub use store::{StartError, start, start_with_tls};
