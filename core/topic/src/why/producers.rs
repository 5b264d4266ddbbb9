//! Explains why producers are waiting for admission or for receipts.

use super::reason::HumanDuration;
use crate::Topic;
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::backlog_quota::QuotaStatus;
use hulse_events::Explanation;
use hulse_model::Now;

/// A machine-readable code and a human-readable text.
type CodeAndText = (&'static str, String);

impl Topic {
    /// Explains each producer waiting for admission, then the conditions that affect all producers.
    pub(crate) fn why_producers_wait(&self, now: Now) -> Vec<Explanation> {
        let explain = |name: &str, (reason, text): CodeAndText| Explanation {
            about: format!("producer '{name}'"),
            position: None,
            reason: reason.to_owned(),
            text,
        };
        let queued = self.admission_queue.iter().filter_map(|pending| {
            let AdmissionRequest::Producer(add) = &pending.request else {
                return None;
            };
            let name = add.name.as_deref().unwrap_or_default();
            Some(explain(name, waits_for(&pending.waits_for)))
        });
        let topic_wide = [
            self.why_throttled(now),
            self.why_no_receipts(now),
            self.why_fenced(),
            self.why_quota_exceeded(now),
            self.why_disk_full(),
        ];
        let topic_wide = topic_wide
            .into_iter()
            .flatten()
            .map(|cause| explain("(all)", cause));
        queued.chain(topic_wide).collect()
    }

    /// Whether any producer is waiting for admission.
    pub(crate) fn has_waiting_producers(&self) -> bool {
        let mut requests = self.admission_queue.iter().map(|pending| &pending.request);
        requests.any(|request| matches!(request, AdmissionRequest::Producer(_)))
    }

    fn why_throttled(&self, now: Now) -> Option<CodeAndText> {
        let throttled = self.producers.throttled.len();
        let until = self.producers.throttle.blocked_until(now.instant)?;
        let left = HumanDuration(until.since(now.instant));
        (throttled > 0).then(|| {
            let text = format!(
                "{throttled} publishes wait for the publish rate limit; publishing resumes in {left}"
            );
            ("rate-limited", text)
        })
    }

    /// Appends are in flight, which usually lasts milliseconds.
    fn why_no_receipts(&self, now: Now) -> Option<CodeAndText> {
        let first = self.producers.pending_appends.front()?;
        let text = format!(
            "{} publishes are being written to disk, the oldest for {}",
            self.producers.pending_appends.len(),
            HumanDuration(now.instant.since(first.since))
        );
        Some(("storing", text))
    }

    pub(super) fn why_fenced(&self) -> Option<CodeAndText> {
        let text =
            "an entry could not be stored; publishing is blocked until the pending writes complete";
        let is_fenced = self.producers.fenced;
        is_fenced.then(|| ("fenced", text.to_owned()))
    }

    /// The backlog quota rejects producers, and clients keep retrying.
    fn why_quota_exceeded(&self, now: Now) -> Option<CodeAndText> {
        let QuotaStatus::Exceeded(_) = self.quota_status(now.wall) else {
            return None;
        };
        let detail = match self.blocking_size_limit() {
            Some(limit) => format!(
                "{} bytes, the backlog quota is {limit}",
                self.backlog_bytes()
            ),
            None => format!(
                "messages older than the {} seconds of the backlog quota",
                self.settings.backlog_age.limit.unwrap_or_default()
            ),
        };
        let text = match self.slowest_subscription() {
            Some((subscription, _)) => format!(
                "producers are rejected until subscription '{subscription}' has acknowledged \
                 more: it has {detail}"
            ),
            None => format!(
                "producers are rejected until a subscription is created and acknowledges \
                 messages: dead letters are retained for the first subscription, and there are \
                 {detail}"
            ),
        };
        Some(("backlog-quota", text))
    }

    fn why_disk_full(&self) -> Option<CodeAndText> {
        let text = "the disk is nearly full: producers are rejected until space is available";
        let is_full = self.producers.disk_is_full;
        is_full.then(|| ("disk-full", text.to_owned()))
    }
}

fn waits_for(waits_for: &WaitsFor) -> (&'static str, String) {
    let (reason, text) = match waits_for {
        WaitsFor::BacklogAge => ("backlog-age", "the age of the backlog is being looked up"),
        WaitsFor::Log => ("opening", "the topic is being opened"),
        WaitsFor::Unfencing => ("fenced", "an entry could not be stored"),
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
