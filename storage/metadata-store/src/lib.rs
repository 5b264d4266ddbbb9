//! The metadata store interface and its implementations: versioned values with compare-and-set,
//! sequential and ephemeral keys, and watches. Values are opaque.
//!
//! Each [`MetadataRequest`] gets a [`MetadataReply`]. Start with [`api`], then [`tree`] (the
//! reference model) and [`suite`] (the conformance tests). Async code uses a [`MetadataClient`].

pub mod api;
pub mod client;

pub mod path;
pub mod watch;

pub mod tree;

pub mod embedded;
pub mod memory;
pub mod shared;

pub mod suite;

pub use api::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
    OnReplies, OpId, SessionState, Stat, Watcher,
};
pub use client::MetadataClient;
pub use embedded::{EmbeddedStore, OpenError, Settings};
pub use memory::{Faults, MemoryStore};
pub use shared::SharedStore;
pub use suite::StoreUnderTest;
pub use tree::Tree;
pub use watch::{WatcherList, Watches};
