//! BookKeeper's replication protocol as a state machine, without I/O.
