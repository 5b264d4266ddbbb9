//! A ledger store on a cluster of bookies: runs `hulse-quorum`'s state machine on tokio.
//!
//! Each shard gets its own state machine and connections, all driven by one task. Start with
//! [`start`], then `driver`.

mod connection;
mod driver;
mod inbox;
mod socket;
mod store;
mod system;

pub use connection::BookieConnection;
pub use hulse_bookkeeper_wire::DigestType;
pub use hulse_quorum::Settings;
pub use store::{StartError, check_layout, start, start_with_tls};
