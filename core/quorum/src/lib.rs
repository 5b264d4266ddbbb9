//! BookKeeper's replication protocol as a state machine, without I/O.

mod settings;

pub use settings::Settings;
