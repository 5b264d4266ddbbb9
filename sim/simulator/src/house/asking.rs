//! What topics say of themselves: the same answers that people get who ask `hulse why`.

use super::House;
use super::accounts::{lag_is_true, permits_balance};
use crate::checks::SubscriptionName;
use crate::checks::books::Books;
use crate::checks::stalls::Rules;
use crate::counts::Counts;
use crate::history::History;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_events::{TopicTask, Why};
use hulse_model::{Now, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_topic::Topic;

/// One turn of a desk out of so many is followed by all checks; they cost as much as the topics hold.
const TURNS_PER_CHECK: u64 = 64;

impl House {
    pub(super) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.shards
            .iter()
            .flat_map(|desk| desk.shard.desk().topics())
    }

    /// Now and then, after a turn: everything that must hold at any time, and what keeps each subscription waiting.
    pub(super) fn look_around(
        &mut self,
        number: usize,
        rules: &Rules<'_>,
        books: &mut Books,
        history: &mut History,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let Rules { plan, now, .. } = *rules;
        self.turns += 1;
        let Some(desk) = self.shards.get(number) else {
            return Ok(());
        };
        if !self.turns.is_multiple_of(TURNS_PER_CHECK) {
            return Ok(());
        }
        self.stays_within_budgets(number, plan)?;
        let mut guessed = Vec::new();
        for topic in desk.shard.desk().topics() {
            let stats = topic.stats_at(now);
            permits_balance(&stats, books)?;
            if lag_is_true(topic, &stats, books, rules, counts)? {
                guessed.push(topic.name().clone());
            }
            for way in topic.ways() {
                counts.add_in("dispatch: ", way);
            }
            self.has_sent_no_more_than_allowed(&stats, plan)?;
            topic.check();
            nothing_stalls(topic)?;
            for name in plan.subscriptions_of(topic.name()) {
                let first = topic.why(name, None, now);
                self.note_vanished_of(topic, name, first.as_ref(), plan, now, history)?;
                // And why one further on does.
                let later = first.as_ref().and_then(|why| {
                    let position = Position::new(why.position?.ledger, why.position?.entry + 5);
                    topic.why(name, Some(position), now)
                });
                for why in first.into_iter().chain(later) {
                    if why.reason == "unknown" {
                        let text = format!("{}, {}: {:?}", topic.name(), why.about, why.position);
                        return Err(Violation::new("every wait has a reason", text));
                    }
                    counts.add_in("waits: ", &why.reason);
                }
            }
        }
        for topic in guessed {
            counts.add("lags counted anew");
            // As `hulse lag` does before it looks.
            self.give_task(&topic, TopicTask::Count);
        }
        Ok(())
    }

    /// Sees to it that no message has vanished before its time, and those that did in time are missed no more.
    ///
    /// # Errors
    /// One has.
    pub fn note_vanished(
        &self,
        plan: &Plan,
        now: Now,
        history: &mut History,
    ) -> Result<(), Violation> {
        for topic in self.topics() {
            for name in plan.subscriptions_of(topic.name()) {
                let first = topic.why(name, None, now);
                self.note_vanished_of(topic, name, first.as_ref(), plan, now, history)?;
            }
        }
        Ok(())
    }

    /// `first`: the first message that the subscription is not done with.
    fn note_vanished_of(
        &self,
        topic: &Topic,
        name: &str,
        first: Option<&Why>,
        plan: &Plan,
        now: Now,
        history: &mut History,
    ) -> Result<(), Violation> {
        let (Some(lifetimes), Some(first)) = (&mut history.lifetimes, first) else {
            return Ok(());
        };
        let subscription = SubscriptionName {
            topic: plan.topic_number(topic.name()).unwrap_or(usize::MAX),
            name: name.into(),
        };
        let next = first.position.unwrap_or(Position::LATEST);
        let oldest = now
            .wall
            .0
            .saturating_sub(plan.message_ttl.as_millis() as u64);
        let last = topic.stats().last_position.unwrap_or(next).min(next);
        let is_before_old = |position| self.has_old(position, last, oldest);
        let confirmed = &mut history.confirmed;
        lifetimes.passed(&subscription, next, now.wall, confirmed, is_before_old)
    }

    /// Whether the log has an entry behind one, in its ledger or in that of `last`, that was published before a time. Of a
    /// ledger that is gone nobody can say.
    fn has_old(&self, behind: Position, last: Position, time_ms: u64) -> bool {
        let of = |ledger, first| {
            let request = BookieRequest::Read {
                ticket: 0,
                ledger,
                first,
                last: i64::MAX,
                bytes_max: usize::MAX,
            };
            match self.reader.answer(&request) {
                Some(BookieReply::Read {
                    result: Ok(entries),
                    ..
                }) => entries
                    .iter()
                    .any(|entry| published_ms(&entry.body) <= time_ms),
                _ => true,
            }
        };
        of(behind.ledger, behind.entry) || (last.ledger != behind.ledger && of(last.ledger, 0))
    }

    /// To be asked when nothing is under way and everything was acknowledged: nothing waits, and nothing is kept of what
    /// is done.
    ///
    /// # Errors
    /// Something does, with the sentence that people get.
    pub fn is_at_rest(&self, rules: &Rules<'_>, books: &Books) -> Result<(), Violation> {
        let Rules { plan, now, .. } = *rules;
        (0..self.shards.len())
            .try_for_each(|number| self.keeps_nothing_waiting(number, books, rules))?;
        let mut topics: Vec<&Topic> = self.topics().collect();
        topics.sort_by_key(|topic| topic.name().as_str().to_owned());
        for topic in topics {
            permits_balance(&topic.stats(), books)?;
            topic.check();
            let name = topic.name();
            if let Some((subscription, position)) = topic.find_unexplained(now) {
                let text = format!("{name} '{subscription}': {position}");
                return Err(Violation::new("every wait has a reason", text));
            }
            nothing_stalls(topic)?;
            for subscription in plan.subscriptions_of(name) {
                let why = topic.why(subscription, None, now);
                if let Some(why) = why.filter(|why| why.reason != "caught-up") {
                    let text = format!("{name}, {}: {:?} {}", why.about, why.position, why.text);
                    return Err(Violation::new("everything is delivered", text));
                }
            }
            keeps_nothing(topic)?;
        }
        self.keeps_nothing()
    }

    /// Whether the first message that some subscription is not done with waits for a time, or for its way to another topic.
    #[must_use]
    pub fn keeps_some_back(&self, plan: &Plan, now: Now) -> bool {
        self.topics().any(|topic| {
            let mut names = plan.subscriptions_of(topic.name());
            names.any(|name| {
                let why = topic.why(name, None, now);
                why.is_some_and(|why| {
                    let waits = ["resting", "delayed"].contains(&why.reason.as_str());
                    waits || why.reason.starts_with("dead-letter")
                })
            })
        })
    }

    /// Whether each fickle subscription is there and has everything. Their clients cannot tell.
    #[must_use]
    pub fn is_fickle_done(&self, plan: &Plan, now: Now) -> bool {
        plan.fickle_ones().all(|fickle| {
            let name = plan.topics.get(fickle.topic);
            let mut topics = self.topics();
            let topic = topics.find(|topic| Some(topic.name()) == name);
            let why = topic.and_then(|topic| topic.why(&fickle.name, None, now));
            why.is_some_and(|why| why.reason == "caught-up")
        })
    }

    /// What topics say of themselves, for a report.
    #[must_use]
    pub fn figures(&self) -> String {
        let mut lines = Vec::new();
        for topic in self.topics() {
            let stats = topic.stats();
            lines.push(format!(
                "{}: last {:?}, newcomers {}",
                topic.name(),
                stats.last_position,
                stats.newcomers
            ));
            for subscription in stats.subscriptions {
                lines.push(format!(
                    "  {} {:?}: mark {}, backlog {}, ahead {}, unacked {}, replay {}, delayed {}, active {:?}",
                    subscription.name,
                    subscription.kind,
                    subscription.mark,
                    subscription.backlog_entries,
                    subscription.acked_ahead_entries,
                    subscription.unacked_messages,
                    subscription.replay_entries,
                    subscription.delayed_entries,
                    subscription.active,
                ));
                for consumer in subscription.consumers {
                    lines.push(format!(
                        "    {} consumer {}: permits {}, unacked {}, unwritten {} bytes",
                        consumer.session,
                        consumer.consumer_id,
                        consumer.permits,
                        consumer.unacked_messages,
                        consumer.unwritten_bytes
                    ));
                }
            }
        }
        lines.join("\n")
    }
}

fn published_ms(entry: &[u8]) -> u64 {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.map_or(u64::MAX, |metadata| metadata.publish_time_ms)
}

fn nothing_stalls(topic: &Topic) -> Result<(), Violation> {
    match topic.find_stalled() {
        None => Ok(()),
        Some(stalled) => Err(Violation::new(
            "nothing waits while somebody has permits",
            format!("{} {stalled}", topic.name()),
        )),
    }
}

/// Memory is bounded by what is not done: when all is done, nothing may be left.
fn keeps_nothing(topic: &Topic) -> Result<(), Violation> {
    let stats = topic.stats();
    let mut kept = Vec::new();
    for subscription in &stats.subscriptions {
        kept.push(("acks ahead of the mark", subscription.acked_ahead_entries));
        kept.push(("unacked messages", subscription.unacked_messages));
        kept.push(("messages behind", subscription.lag.messages()));
        kept.push(("delayed entries", subscription.delayed_entries));
        for consumer in &subscription.consumers {
            kept.push(("unwritten bytes", consumer.unwritten_bytes));
        }
    }
    match kept.iter().find(|(_, count)| *count > 0) {
        None => Ok(()),
        Some((what, count)) => Err(left_over(topic.name().as_str(), what, *count)),
    }
}

pub(super) fn left_over(whose: &str, what: &str, count: u64) -> Violation {
    let text = format!("{whose}: {count} {what}");
    Violation::new("nothing is kept of what is done", text)
}
