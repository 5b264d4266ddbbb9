//! The interface that every metadata store implements.

pub use hulse_model::OpId;
pub use hulse_model::metadata::*;

/// A metadata store. How replies are delivered depends on the implementation.
pub trait MetadataStore {
    /// Submits requests in order. Never blocks for long; errors are reported in replies.
    fn submit(&mut self, requests: Vec<MetadataRequest>);
}
