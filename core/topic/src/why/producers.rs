//! Why producers wait: to be let in, or for their receipts.

use super::reason::Span;
use crate::Topic;
use crate::newcomers::{WaitsFor, Wish};
use crate::quota::Backlog;
use hulse_events::Why;
use hulse_model::Now;

/// For programs, and for people.
type Said = (&'static str, String);

impl Topic {
    /// Each producer that waits to be let in, then what holds up all of them.
    pub(crate) fn why_producers_wait(&self, now: Now) -> Vec<Why> {
        let why = |name: &str, (reason, text): Said| Why {
            about: format!("producer '{name}'"),
            position: None,
            reason: reason.to_owned(),
            text,
        };
        let newcomers = self.newcomers.iter().filter_map(|newcomer| {
            let Wish::Producer(add) = &newcomer.wish else {
                return None;
            };
            let name = add.name.as_deref().unwrap_or_default();
            Some(why(name, waits_for(&newcomer.waits_for)))
        });
        let of_all = [
            self.why_too_fast(now),
            self.why_no_receipts(now),
            self.why_fenced(),
            self.why_too_much_waits(now),
            self.why_no_room(),
        ];
        let of_all = of_all.into_iter().flatten().map(|said| why("(all)", said));
        newcomers.chain(of_all).collect()
    }

    /// Whether somebody waits who wants to publish.
    pub(crate) fn has_waiting_producers(&self) -> bool {
        let mut wishes = self.newcomers.iter().map(|newcomer| &newcomer.wish);
        wishes.any(|wish| matches!(wish, Wish::Producer(_)))
    }

    fn why_too_fast(&self, now: Now) -> Option<Said> {
        let held_back = self.producers.held_back.len();
        let until = self.producers.throttle.waits_until(now.moment)?;
        let left = Span(until.since(now.moment));
        (held_back > 0).then(|| {
            let text = format!(
                "{held_back} publishes wait: the publish rate is used up; it goes on in {left}"
            );
            ("rate-limited", text)
        })
    }

    /// Storage has not answered. Most of the time that is a matter of milliseconds.
    fn why_no_receipts(&self, now: Now) -> Option<Said> {
        let first = self.producers.appending.front()?;
        let text = format!(
            "{} publishes are on their way to the disk, the first one for {}",
            self.producers.appending.len(),
            Span(now.moment.since(first.since))
        );
        Some(("storing", text))
    }

    pub(super) fn why_fenced(&self) -> Option<Said> {
        let text =
            "an entry could not be stored; nobody publishes until storage has answered the others";
        let is_fenced = self.producers.fenced;
        is_fenced.then(|| ("fenced", text.to_owned()))
    }

    /// Whoever wants to publish is refused, and clients come again and again.
    fn why_too_much_waits(&self, now: Now) -> Option<Said> {
        let Backlog::Beyond(_) = self.judge_backlog(now.wall) else {
            return None;
        };
        let how = match self.bytes_refuse() {
            Some(limit) => format!(
                "{} bytes, the backlog quota is {limit}",
                self.backlog_bytes()
            ),
            None => format!(
                "messages older than the {} seconds of the backlog quota",
                self.settings.backlog_age.limit.unwrap_or_default()
            ),
        };
        let text = match self.slowest() {
            Some((subscription, _)) => format!(
                "nobody comes to publish until subscription '{subscription}' has acknowledged more: it has {how}"
            ),
            None => format!(
                "nobody comes to publish until somebody has subscribed and acknowledged some: these dead letters are \
                 kept for the first subscription, and there are {how}"
            ),
        };
        Some(("backlog-quota", text))
    }

    fn why_no_room(&self) -> Option<Said> {
        let text = "the disk is nearly full: nobody comes to publish until there is room";
        let is_full = self.producers.disk_is_full;
        is_full.then(|| ("disk-full", text.to_owned()))
    }
}

fn waits_for(waits_for: &WaitsFor) -> (&'static str, String) {
    let (reason, text) = match waits_for {
        WaitsFor::Oldest => ("backlog-age", "the age of the backlog is being looked up"),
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
        WaitsFor::Sequences => ("deduplication", "sequence ids are being read"),
        WaitsFor::Former => (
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
