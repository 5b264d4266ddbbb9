//! Owns: the table of HTTP calls and the conversations with what a real Pulsar answered, the list of differences, how two answers are compared.
//! Never: starts a broker, or says which of two answers is right.
//! Told: the texts of both tables, where a broker listens. Says: answers, and in which fields one is not what it should be.
//! Read first: [`table`], then [`protocol`], [`compare`], [`differences`], [`http`].

pub mod compare;
pub mod differences;
pub mod http;
pub mod protocol;
pub mod table;

pub use compare::{Mismatch, mismatches, normalize};
pub use differences::Differences;
pub use http::{AdminClient, Response};
pub use table::{Row, Table};

#[cfg(test)]
mod comparison_tests;
