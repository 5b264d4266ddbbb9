//! The formats of metadata nodes, byte-compatible with Pulsar.

pub mod compacted;
pub mod compressed;
pub mod cursor_node;
pub mod label;
pub mod ledger_list;
pub mod offloaded_copy;
pub(crate) mod references;

/// The generated types.
#[expect(missing_docs, reason = "generated from proto/ManagedLedger.proto")]
pub mod proto {
    include!("generated/pulsar.mledger.rs");
}

/// Why stored bytes could not be decoded. The caller adds the location to the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// Not the expected protobuf message.
    #[error("not a readable {0}: {1}")]
    Unreadable(&'static str, String),
    /// The message decodes, but its contents are invalid.
    #[error("{0}")]
    Invalid(String),
}

#[cfg(test)]
mod tests;
