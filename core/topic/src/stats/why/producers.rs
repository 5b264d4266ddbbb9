//! Explains why producers are waiting for admission or for receipts.

use crate::admission_queue::{AdmissionQueue, AdmissionRequest, WaitsFor};
use crate::backlog::quota::QuotaStatus;
use crate::context::SharedState;
use crate::stats::Inspector;
use hulse_events::Explanation;
use hulse_model::Now;

/// A machine-readable code and a human-readable text.
pub(crate) type CodeAndText = (&'static str, String);

impl Inspector<'_> {
    /// Explains each producer waiting for admission, then the conditions that affect all producers.
    pub(super) fn why_producers_wait(
        &self,
        admissions: &AdmissionQueue,
        shared: &SharedState,
        now: Now,
    ) -> Vec<Explanation> {
        let explain = |name: &str, (reason, text): CodeAndText| Explanation {
            about: format!("producer '{name}'"),
            position: None,
            reason: reason.to_owned(),
            text,
        };
        let queued = admissions.iter().filter_map(|pending| {
            let AdmissionRequest::Producer(add) = &pending.request else {
                return None;
            };
            let name = add.name.as_deref().unwrap_or_default();
            Some(explain(name, waits_for(&pending.waits_for)))
        });
        let topic_wide = [
            self.publisher.why_throttled(shared, now),
            self.publisher.why_no_receipts(now),
            self.publisher.why_fenced(),
            self.publisher.why_write_failed(now),
            self.publisher.deduplication().why_failed(),
        ];
        let quota = self.why_quota_exceeded(now).into_iter();
        let topic_wide = topic_wide
            .into_iter()
            .flatten()
            .chain(quota.map(|text| ("backlog-quota", text)))
            .chain(self.why_disk_full())
            .map(|cause| explain("(all)", cause));
        queued.chain(topic_wide).collect()
    }

    /// The backlog quota rejects producers, and clients keep retrying.
    fn why_quota_exceeded(&self, now: Now) -> Vec<String> {
        let QuotaStatus::Exceeded(_) = self.backlog.quota_status(now.wall) else {
            return Vec::new();
        };
        let limit = self.backlog.blocking_size_limit();
        if limit == Some(0) {
            return vec!["producers are rejected because the backlog quota is 0 bytes".to_owned()];
        }
        let explain = |(subscription, bytes)| {
            let detail = match limit {
                Some(limit) => format!("{bytes} bytes, the backlog quota is {limit}"),
                None => format!(
                    "messages older than the {} seconds of the backlog quota",
                    self.config.settings.backlog_age.limit.unwrap_or_default()
                ),
            };
            match subscription {
                Some(subscription) => format!(
                    "producers are rejected until subscription '{subscription}' has acknowledged \
                     more: it has {detail}"
                ),
                None => format!(
                    "producers are rejected until a subscription is created and acknowledges \
                     messages: dead letters are retained for the first subscription, and there \
                     are {detail}"
                ),
            }
        };
        Vec::from_iter(self.backlog.exceeding_quota().into_iter().map(explain))
    }

    fn why_disk_full(&self) -> Option<CodeAndText> {
        let text = if self.config.disk_is_full {
            "the disk is nearly full: producers are rejected until space is available"
        } else if self.config.is_over_disk_share && !self.config.is_non_persistent() {
            "the disk is nearly full, and its rest is kept for other tenants: producers are rejected until space is available"
        } else {
            return None;
        };
        Some(("disk-full", text.to_owned()))
    }
}

fn waits_for(waits_for: &WaitsFor) -> (&'static str, String) {
    let (reason, text) = match waits_for {
        WaitsFor::BacklogAge => ("backlog-age", "the age of the backlog is being looked up"),
        WaitsFor::DeadLetterIndex => ("opening", "the dead letters are being counted"),
        WaitsFor::Log => ("opening", "the topic is being opened"),
        WaitsFor::Unfencing => ("fenced", "an entry could not be stored"),
        WaitsFor::WriteCheck => (
            "write-failed",
            "a write failed, and the stores are being checked",
        ),
        WaitsFor::Subscription(name) => {
            let text = format!("its initial subscription '{name}' is being created");
            return ("subscription-busy", text);
        }
        WaitsFor::Probe(session) => {
            let text = format!(
                "another producer has the same name; connection {} is being checked for liveness",
                session.0
            );
            return ("name-taken", text);
        }
        WaitsFor::Deduplication => ("deduplication", "sequence ids are being read"),
        WaitsFor::PreviousProducer => (
            "deduplication",
            "messages from the previous producer with this name are still being stored",
        ),
        WaitsFor::Exclusive => (
            "exclusive",
            "it is waiting for exclusive access while others publish",
        ),
    };
    (reason, text.to_owned())
}
