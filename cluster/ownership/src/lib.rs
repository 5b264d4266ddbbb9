//! Bundle ownership, lookups and leader election as a state machine, without I/O.
