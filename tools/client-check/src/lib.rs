//! Tests a Pulsar client against unusual but legal broker behaviour (`hulse lens check-client`).
//!
//! The client runs in an echo program: it publishes each message that it receives and then
//! acknowledges it. A scripted broker sees both sides, so the order of frames shows what the
//! application was given, and few verdicts need a clock. `docs/use/testing-clients.md` has the
//! program's contract.
//!
//! Start with `scenario`, then `session`, which plays one. `broker` and `topic` do no I/O.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod broker;
mod checker;
mod client_time;
mod entries;
mod failure;
mod fuzz;
mod network;
mod program;
mod report;
mod scenario;
mod session;
mod topic;

#[cfg(test)]
mod tests;

pub use checker::{CheckError, Checker};
pub use report::{Outcome, junit};
pub use scenario::{SCENARIOS, Scenario};
