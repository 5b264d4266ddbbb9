//! The clock. The I/O layer reads it and passes the time to the state machines.

/// A monotonic clock and a wall clock.
pub trait Clock: Send + Sync {
    /// Nanoseconds on the monotonic clock.
    fn monotonic_ns(&self) -> u64;
    /// Milliseconds since 1970; may jump.
    fn wall_ms(&self) -> u64;
}
