//! Read-only views of the publish state: statistics, explanations and invariants.

use super::Publisher;
use super::producers::Producer;
use crate::admission_queue::AdmissionQueue;
use crate::config::TopicConfig;
use crate::context::SharedState;
use crate::stats::snapshot::ProducerStats;
use crate::stats::why::producers::CodeAndText;
use crate::stats::why::reason::HumanDuration;
use hulse_model::Now;

impl Publisher {
    pub(crate) fn all_producer_stats(&self) -> Vec<ProducerStats> {
        self.producers.iter().map(producer_stats).collect()
    }

    pub(crate) fn pending_append_count(&self) -> usize {
        self.producers.pending_appends.len()
    }

    /// The total size of the appends in flight.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.producers.pending_bytes
    }

    pub(crate) fn throttled_count(&self) -> usize {
        self.producers.throttled.len()
    }

    pub(crate) fn why_throttled(&self, shared: &SharedState, now: Now) -> Option<CodeAndText> {
        let throttled = self.producers.throttled.len();
        let until = shared.publish_limiter.blocked_until(now.instant)?;
        let left = HumanDuration(until.since(now.instant));
        (throttled > 0).then(|| {
            let text = format!(
                "{throttled} publishes wait for the publish rate limit; publishing resumes in {left}"
            );
            ("rate-limited", text)
        })
    }

    /// Appends are in flight, which usually lasts milliseconds.
    pub(crate) fn why_no_receipts(&self, now: Now) -> Option<CodeAndText> {
        let first = self.producers.pending_appends.front()?;
        let text = format!(
            "{} publishes are being written to disk, the oldest for {}",
            self.producers.pending_appends.len(),
            HumanDuration(now.instant.since(first.since))
        );
        Some(("storing", text))
    }

    pub(crate) fn why_fenced(&self) -> Option<CodeAndText> {
        let text =
            "an entry could not be stored; publishing is blocked until the pending writes complete";
        let is_fenced = self.producers.fenced;
        is_fenced.then(|| ("fenced", text.to_owned()))
    }

    /// Asserts the invariants that hold between inputs.
    pub(crate) fn check(&self, config: &TopicConfig, admissions: &AdmissionQueue) {
        self.producers.check();
        let free = self.producers.exclusive.owner().is_none()
            && self.producers.is_empty()
            && !self.producers.fenced
            && config.disk_full_error().is_none();
        // Invariant: a producer waits for exclusive access only while other producers or a full
        // disk block it.
        assert!(
            !free || !admissions.has_exclusive_waiter(),
            "{}: a producer is waiting for exclusive access although it is free",
            config.name
        );
    }
}

fn producer_stats(producer: &Producer) -> ProducerStats {
    ProducerStats {
        session: producer.client_key.0,
        producer_id: producer.client_key.1,
        name: producer.name.clone(),
        user_provided_name: producer.user_provided_name,
        epoch: producer.epoch,
        access_mode: producer.access_mode,
        pending: producer.pending,
        messages_in: producer.messages_in,
        entries_in: producer.entries_in,
        bytes_in: producer.bytes_in,
        chunks_in: producer.chunks_in,
        messages_dropped: producer.messages_dropped,
        encrypted: producer.encrypted,
        metadata: producer.metadata.clone(),
        is_aggregated_by_name: producer.is_aggregated_by_name,
        client_version: producer.client_version.clone(),
        address: producer.address.clone(),
        connected_since: producer.connected_since,
    }
}
