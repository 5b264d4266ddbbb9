//! Why producers wait: to be let in, or for their receipts.

use super::reason::HumanDuration;
use crate::Topic;
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::backlog_quota::QuotaStatus;
use hulse_events::Explanation;
use hulse_model::Now;

/// For programs, and for people.
type CodeAndText = (&'static str, String);

impl Topic {
    /// Each producer that waits to be let in, then what holds up all of them.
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

    /// Whether somebody waits who wants to publish.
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
                "{throttled} publishes wait: the publish rate is used up; it goes on in {left}"
            );
            ("rate-limited", text)
        })
    }

    /// Storage has not answered. Most of the time that is a matter of milliseconds.
    fn why_no_receipts(&self, now: Now) -> Option<CodeAndText> {
        let first = self.producers.pending_appends.front()?;
        let text = format!(
            "{} publishes are on their way to the disk, the first one for {}",
            self.producers.pending_appends.len(),
            HumanDuration(now.instant.since(first.since))
        );
        Some(("storing", text))
    }

    pub(super) fn why_fenced(&self) -> Option<CodeAndText> {
        let text =
            "an entry could not be stored; nobody publishes until storage has answered the others";
        let is_fenced = self.producers.fenced;
        is_fenced.then(|| ("fenced", text.to_owned()))
    }

    /// Whoever wants to publish is refused, and clients come again and again.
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
                "nobody comes to publish until subscription '{subscription}' has acknowledged more: it has {detail}"
            ),
            None => format!(
                "nobody comes to publish until somebody has subscribed and acknowledged some: these dead letters are \
                 kept for the first subscription, and there are {detail}"
            ),
        };
        Some(("backlog-quota", text))
    }

    fn why_disk_full(&self) -> Option<CodeAndText> {
        let text = "the disk is nearly full: nobody comes to publish until there is room";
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
            let text = format!("its initial subscription '{name}' is being made");
            return ("subscription-busy", text);
        }
        WaitsFor::Probe(session) => {
            let text = format!(
                "another has its name; connection {} is asked whether it is alive",
                session.0
            );
            return ("name-taken", text);
        }
        WaitsFor::Deduplication => ("deduplication", "sequence ids are being read"),
        WaitsFor::PreviousProducer => (
            "deduplication",
            "what the last producer of its name has sent is being stored",
        ),
        WaitsFor::Exclusive => (
            "exclusive",
            "it wants the topic for itself, and others publish",
        ),
    };
    (reason, text.to_owned())
}
