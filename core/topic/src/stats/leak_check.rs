//! Leak detection: once all work is done, no per-operation or per-entry state may remain.

use super::Inspector;
use crate::admission_queue::AdmissionQueue;
use crate::context::InFlight;

/// The name and size of a collection that should be empty.
pub type Leak = (&'static str, usize);

impl Inspector<'_> {
    /// Returns leftover state. `lookups` is the number of pending lookups.
    pub(crate) fn find_leak(
        &self,
        admissions: &AdmissionQueue,
        lookups: usize,
        in_flight: &InFlight,
    ) -> Option<Leak> {
        let own = [
            ("pending admissions", admissions.len()),
            ("pending lookups", lookups),
            ("subscription reads", in_flight.reads.len()),
            ("pending internal operations", in_flight.pending_ops.len()),
            ("dead letters in flight", in_flight.dead_letters.len()),
            ("reports of admin requests", in_flight.reports.len()),
            (
                "pending appends",
                self.publisher.pending_append_count() + self.publisher.pending_bytes() as usize,
            ),
            ("throttled publishes", self.publisher.throttled_count()),
        ];
        let own = own.into_iter().find(|(_, count)| *count > 0);
        let mut subscriptions = self.subscriptions.iter();
        own.or_else(|| subscriptions.find_map(|subscription| subscription.find_leak()))
    }
}
