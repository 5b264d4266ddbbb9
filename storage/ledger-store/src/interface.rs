//! The interface that every ledger store implements.

pub use hulse_model::OpId;
pub use hulse_model::ledger::*;

/// A ledger store. Reply delivery depends on the implementation: a queue in the broker, the return
/// value of `step` in the simulator.
pub trait LedgerStore {
    /// Submits requests in order. Never blocks for long; errors are reported as replies.
    fn submit(&mut self, requests: Vec<LedgerRequest>);
}
