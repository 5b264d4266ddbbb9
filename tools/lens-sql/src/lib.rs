//! SQL queries on a live broker or a recording (`hulse lens sql`).
//!
//! The tables that a query reads are copied into an SQLite database in memory, and the query runs
//! there without the right to change anything. A broker is read with GET requests only.
//!
//! Start with `database`, then [`live`] and [`recorded`].
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod database;
pub mod live;
pub mod recorded;

pub use database::{Database, Table, tables_read};
pub use rusqlite::types::Value;

use hulse_lens::recording::ReadError;
use std::path::PathBuf;
use thiserror::Error;

/// The reason a query has no result.
#[derive(Debug, Error)]
pub enum SqlError {
    /// The query is not valid.
    #[error("{0}")]
    Query(String),
    /// The query would change something.
    #[error("queries are read-only: expected one SELECT statement")]
    NotReadOnly,
    /// The tables exceed the size of the database.
    #[error(
        "the tables exceed {0} bytes; select less with --topic, or raise the limit with --max-size"
    )]
    TooLarge(u64),
    /// Without a selection of topics, there is too much to request.
    #[error("the broker has more than {0} {1}; select topics with --topic")]
    NeedsTopic(u64, &'static str),
    /// The recording has too much open at once.
    #[error("the recording has more than {0} producers, consumers and requests open at once")]
    TooManyIds(usize),
    /// A request failed.
    #[error("{0}")]
    Broker(String),
    /// The recording cannot be read.
    #[error(transparent)]
    Recording(#[from] ReadError),
    /// The export cannot be written.
    #[error("cannot write {path}: {1}", path = .0.display())]
    Export(PathBuf, String),
    /// SQLite failed.
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
}
