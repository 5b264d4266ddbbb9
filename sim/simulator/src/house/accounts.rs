//! The house is held against the books that the city keeps of it.

use super::House;
use crate::checks::books::Books;
use crate::checks::lag::Claim;
use crate::checks::permits::Statement;
use crate::checks::stalls::{self, Rules};
use crate::counts::Counts;
use crate::violation::Violation;
use hulse_events::Why;
use hulse_model::Position;
use hulse_topic::{Topic, TopicStats};

/// A desk is asked what it keeps waiting after so many turns, as soon as it has nothing else to do.
const TURNS_PER_LOOK: u64 = 16;

impl House {
    /// After a turn, now and then.
    ///
    /// # Errors
    /// A message waits that somebody could have.
    pub(super) fn look_for_stalls(
        &mut self,
        number: usize,
        books: &Books,
        rules: &Rules<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let is_idle = self.has_done_everything(number, rules);
        let Some(desk) = self.shards.get_mut(number) else {
            return Ok(());
        };
        desk.turns_unseen += 1;
        if !is_idle || desk.turns_unseen < TURNS_PER_LOOK {
            return Ok(());
        }
        desk.turns_unseen = 0;
        counts.add("desks found with nothing to do");
        self.keeps_nothing_waiting(number, books, rules)
    }

    /// To be asked when a desk has nothing to do.
    ///
    /// # Errors
    /// A message waits that somebody could have.
    pub(super) fn keeps_nothing_waiting(
        &self,
        number: usize,
        books: &Books,
        rules: &Rules<'_>,
    ) -> Result<(), Violation> {
        let Some(desk) = self.shards.get(number) else {
            return Ok(());
        };
        let mut topics = desk.shard.desk().topics();
        let stalled = topics.find_map(|topic| {
            let number = rules.plan.topic_number(topic.name())?;
            Some((topic, books.find_stalled(number, rules)?))
        });
        let Some((topic, stalled)) = stalled else {
            return Ok(());
        };
        let name = &stalled.subscription.name;
        let why = topic.why(name, Some(stalled.position), rules.now);
        // Young messages go with an older one behind them. Whether that was right is asked elsewhere (`lifetimes`).
        let is_gone = |why: &Why| ["acknowledged", "trimmed"].contains(&&*why.reason);
        if rules.plan.expires() && why.as_ref().is_some_and(is_gone) {
            return Ok(());
        }
        // What else the house says of it excuses nothing, but helps whoever reads this.
        let why = why.map_or_else(String::new, |why| why.text);
        let text = format!("{}; the house says: {why}", stalled.text);
        Err(Violation::new(stalls::CHECK, text))
    }

    /// Whether a desk has read all letters, has every answer, and is late for no moment that it wanted to be woken at.
    fn has_done_everything(&self, number: usize, rules: &Rules<'_>) -> bool {
        let Some(desk) = self.shards.get(number) else {
            return false;
        };
        let is_late = desk.wake_at.is_some_and(|at| at <= rules.now.moment);
        !self.shutting_down
            && desk.inbox.is_empty()
            && !is_late
            && self.bookie_inbox.iter().all(|(asker, _)| *asker != number)
            && self.reads.iter().all(|(asker, _)| *asker != number)
            && self
                .metadata_inbox
                .iter()
                .all(|(asker, _)| *asker != number)
    }
}

/// Holds what a topic says of its consumers' permits against the books.
///
/// # Errors
/// They differ.
pub(super) fn permits_balance(stats: &TopicStats, books: &Books) -> Result<(), Violation> {
    let subscriptions = stats.subscriptions.iter();
    let mut consumers = subscriptions.flat_map(|subscription| &subscription.consumers);
    consumers.try_for_each(|consumer| {
        let said = Statement {
            available: consumer.permits,
            parked: consumer.parked_permits,
            is_blocked: consumer.blocked_on_unacked,
        };
        books.compare((consumer.session, consumer.consumer_id), said)
    })
}

fn is_acked(topic: &Topic, subscription: &str, position: Position, rules: &Rules<'_>) -> bool {
    let why = topic.why(subscription, Some(position), rules.now);
    why.is_some_and(|why| why.reason == "acknowledged")
}

/// Holds what a topic says of its subscriptions' lag against the books. Answers whether some of it is guessed, or
/// not known before somebody has read old entries.
///
/// # Errors
/// They differ.
pub(super) fn lag_is_true(
    topic: &Topic,
    stats: &TopicStats,
    books: &mut Books,
    rules: &Rules<'_>,
    counts: &mut Counts,
) -> Result<bool, Violation> {
    let number = rules.plan.topic_number(topic.name()).unwrap_or(usize::MAX);
    let mut is_guessed = false;
    for subscription in &stats.subscriptions {
        let said = Claim {
            lag: subscription.lag,
            entries: subscription.backlog_entries,
        };
        let name = (number, &*subscription.name);
        let compared = books.compare_lag(name, said, rules);
        let compared = compared.map_err(|violation| {
            let left = books.waiting_for(name);
            let gone = left.filter(|at| is_acked(topic, name.1, *at, rules));
            let gone: Vec<String> = gone.map(|at| at.to_string()).collect();
            let text = format!("{}; it has done with {}", violation.text, gone.join(" "));
            Violation::new(violation.check, text)
        })?;
        if compared.knew_some {
            counts.add("lags compared where messages are given up");
        }
        if compared.knew_all && said.lag.messages() > 0 {
            let is_later = counts.of("openings") > 1;
            counts.add("lags compared");
            counts.add_many("lags compared after a crash", u64::from(is_later));
        }
        is_guessed |= said.lag.guessed > 0 || compared.has_to_count;
    }
    Ok(is_guessed)
}
