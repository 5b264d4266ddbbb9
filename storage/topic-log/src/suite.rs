//! Conformance tests for topic logs, on any ledger store and metadata store.
//!
//! A test implements [`LogsUnderTest`] for its stores, and calls [`run`] with error-free
//! logs and [`run_with_faults()`] with all faults enabled. A failed check panics with the violated
//! guarantee.

mod buckets;
mod cursors;
mod entries;
mod fault_injection;
mod fixture;
mod lifecycle;

use fixture::Fixture;
use hulse_events::{LogReply, LogRequest};
use hulse_model::{NamespaceName, TopicName};

pub use fault_injection::{RunStats, run_with_faults};

/// Topic logs as the suite drives them.
pub trait LogsUnderTest {
    /// Creates a namespace.
    fn create_namespace(&mut self, namespace: &NamespaceName);
    /// Creates the metadata of a partitioned topic.
    fn create_partitioned(&mut self, topic: &TopicName, partitions: u32);
    /// Submits a request.
    fn submit(&mut self, topic: &TopicName, request: LogRequest);
    /// Advances time by one step and returns the replies.
    fn step(&mut self) -> Vec<(TopicName, LogReply)>;
    /// Crashes and restarts the process: no log is open, and confirmed data survives.
    fn crash(&mut self);
}

type Check = (&'static str, fn(&mut Fixture<'_>));

const CHECKS: &[Check] = &[
    (
        "missing topic",
        lifecycle::creation_requires_the_flag_and_the_namespace,
    ),
    ("property", lifecycle::properties_survive_close_and_crash),
    ("find", lifecycle::find_reports_existence),
    ("partitioned", lifecycle::a_partitioned_topic_has_no_log),
    ("open twice", lifecycle::a_log_cannot_be_opened_twice),
    ("not open", lifecycle::an_unopened_log_rejects_requests),
    ("delete", lifecycle::deletion_removes_all_contents),
    ("delete unopened", lifecycle::an_unopened_log_can_be_deleted),
    ("terminate", lifecycle::a_terminated_log_rejects_appends),
    ("close", lifecycle::entries_survive_close),
    (
        "append",
        entries::appends_complete_in_order_with_increasing_positions,
    ),
    ("read", entries::reads_respect_their_limits),
    ("read at", entries::read_at_skips_missing_entries),
    ("many ledgers", entries::reads_continue_across_ledgers),
    ("crash", entries::stored_entries_survive_a_crash),
    ("trim", entries::trimming_removes_only_what_is_consumed),
    ("trim now", entries::trim_now_always_gets_a_reply),
    ("cursor", cursors::cursors_survive_close_and_crash),
    ("cursors", cursors::cursors_are_independent),
    ("large cursor", cursors::a_large_snapshot_is_recovered),
    (
        "cursor rules",
        cursors::create_is_exclusive_and_delete_is_idempotent,
    ),
    ("bucket", buckets::buckets_survive_close_and_crash),
    ("delete buckets", buckets::a_deleted_bucket_is_not_recovered),
];

/// Runs every check on fresh logs.
pub fn run<L: LogsUnderTest>(mut fresh: impl FnMut() -> L) {
    for (name, check) in CHECKS {
        let mut logs = fresh();
        let mut fixture = Fixture::new(&mut logs);
        eprintln!("suite: {name}");
        check(&mut fixture);
    }
}
