//! An empty dev-dependency of each crate, which depends on every library of the workspace.
//!
//! Cargo unifies features only among the selected packages, so `cargo test -p NAME` would otherwise
//! compile libraries again that the test build has. `cargo xtask generate` writes the list.
