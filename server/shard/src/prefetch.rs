//! A look ahead at the inputs of a turn.
//!
//! Among thousands of busy topics each has left the processor's caches before its next message comes, and to decide about one
//! is mostly to wait for memory, pointer after pointer. But the inputs of a turn are known before it begins: what they need is
//! asked for at once.

use crate::{Shard, ShardInput};
use hulse_bookie::BookieReply;
use hulse_events::TopicLetter;
use hulse_topic::{Side, Topic};

/// So many topics stay in the caches by themselves.
const WARM_TOPICS_MAX: usize = 128;

impl Shard {
    /// A hint: it changes nothing.
    pub(crate) fn prefetch(&self, inputs: &[ShardInput]) {
        if self.desk.awake() <= WARM_TOPICS_MAX {
            return;
        }
        let mut visits = Vec::with_capacity(inputs.len());
        let (mut appending, mut answered) = (
            Vec::with_capacity(inputs.len()),
            Vec::with_capacity(inputs.len()),
        );
        for input in inputs {
            match input {
                ShardInput::Letter(to) if matches!(to.letter, TopicLetter::Publish(_)) => {
                    appending.push(&to.topic);
                    visits.push((&to.topic, Side::Producers));
                }
                ShardInput::Letter(to) => visits.push((&to.topic, Side::Consumers)),
                ShardInput::Bookie(BookieReply::Appended { ledger, .. }) => answered.push(*ledger),
                _ => {}
            }
        }
        visits.iter().for_each(|(name, _)| name.prefetch());
        let told = self.logs.prefetch_for_answers(&answered);
        visits.extend(told.map(|name| (name, Side::Both)));
        let awake = |(name, side)| Some((self.desk.topic(name)?, side));
        let topics: Vec<(&Topic, Side)> = visits.into_iter().filter_map(awake).collect();
        let to_be_written = self.logs.prefetch_for_appends(&appending);
        Topic::prefetch(&topics);
        let ledgers = answered.iter().copied().chain(to_be_written);
        self.ledgers.prefetch(ledgers);
    }
}
