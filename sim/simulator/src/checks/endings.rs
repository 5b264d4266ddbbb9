//! A subscription ends when whoever asks for it is alone, or insists. What is made under its name afterwards begins where it asks
//! to, and nothing is kept for it of the old one.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{
    AddConsumer, Delivery, InitialPosition, Refusal, RefusalCode, SessionLetter, ToSession,
};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "a subscription begins anew";

/// Subscriptions that ended, and those that are to.
#[derive(Debug, Default)]
pub struct Endings {
    asked: BTreeMap<(SessionId, RequestId), Asked>,
    /// Those that began anew, or will.
    anew: BTreeMap<SubscriptionName, Anew>,
    wishes: BTreeMap<SubscriptionName, Wish>,
    ended: u64,
    stayed: u64,
}

#[derive(Debug)]
struct Asked {
    subscription: SubscriptionName,
    /// Others use it, and whoever asks does not insist.
    must_stay: bool,
}

#[derive(Debug)]
struct Anew {
    /// The last entry that was there when the old one ended.
    last: Position,
    /// Its topic ended with it.
    is_topic_new: bool,
    /// Entries that it has had.
    seen: BTreeSet<Position>,
}

/// What consumers of a subscription ask for, all of them alike.
#[derive(Clone, Copy, Debug, Default)]
struct Wish {
    /// Nothing that was there before it.
    begins_late: bool,
    /// Some messages of an entry only.
    filters: bool,
}

/// What became of a subscription that was to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is gone.
    Ended,
    /// It goes on.
    Stays,
    /// Nobody can tell.
    InDoubt,
}

impl Endings {
    /// Somebody wants a subscription ended. `is_used`: by others.
    pub fn asked(
        &mut self,
        request: (SessionId, RequestId),
        subscription: SubscriptionName,
        is_used: bool,
        force: bool,
    ) {
        let asked = Asked {
            subscription,
            must_stay: is_used && !force,
        };
        self.asked.insert(request, asked);
    }

    /// A letter comes out. Answers what it says of a subscription that was to end.
    ///
    /// # Errors
    /// It has ended though others use it.
    pub fn letter_out(
        &mut self,
        letter: &ToSession,
    ) -> Result<Option<(SubscriptionName, Fate)>, Violation> {
        let (request_id, fate) = match &letter.letter {
            SessionLetter::Unsubscribed { request_id, .. } => (request_id, Fate::Ended),
            SessionLetter::RequestRefused {
                request_id,
                refusal,
            }
            | SessionLetter::TaskDone {
                request_id,
                result: Err(refusal),
            } => (request_id, fate_after(refusal)),
            _ => return Ok(None),
        };
        let Some(asked) = self.asked.remove(&(letter.session, *request_id)) else {
            return Ok(None);
        };
        self.ended += u64::from(fate == Fate::Ended);
        self.stayed += u64::from(fate == Fate::Stays);
        let Asked {
            subscription,
            must_stay,
        } = asked;
        if must_stay && fate == Fate::Ended {
            let text = format!("{subscription} has ended, and others use it");
            return Err(Violation::new("who is not alone does not end it", text));
        }
        Ok(Some((subscription, fate)))
    }

    /// How many have ended, and how often one went on that was to end.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.ended, self.stayed)
    }

    /// Whether somebody waits for its end.
    #[must_use]
    pub fn is_ending(&self, subscription: &SubscriptionName) -> bool {
        let mut asked = self.asked.values();
        asked.any(|asked| asked.subscription == *subscription)
    }

    /// It is gone. `last`: the last entry of its topic.
    pub fn ended(&mut self, subscription: SubscriptionName, last: Position) {
        self.begin_anew(subscription, last, false);
    }

    /// And so is its topic.
    pub fn ended_with_topic(&mut self, subscription: SubscriptionName, last: Position) {
        self.begin_anew(subscription, last, true);
    }

    fn begin_anew(&mut self, subscription: SubscriptionName, last: Position, is_topic_new: bool) {
        let anew = Anew {
            last,
            is_topic_new,
            seen: BTreeSet::new(),
        };
        self.anew.insert(subscription, anew);
    }

    /// Nobody knows whether it is the old one.
    pub fn in_doubt(&mut self, subscription: &SubscriptionName) {
        self.anew.remove(subscription);
    }

    /// Somebody subscribes.
    pub fn subscribes(&mut self, subscription: &SubscriptionName, add: &AddConsumer) {
        let mut properties = add.properties.iter();
        let keeps_filter = properties.any(|(key, _)| key == "hulse.filter");
        let wish = Wish {
            begins_late: add.initial_position == InitialPosition::Latest,
            filters: keeps_filter || add.filter.is_some(),
        };
        self.wishes.insert(subscription.clone(), wish);
    }

    /// An entry is on its way to a consumer of the subscription.
    ///
    /// # Errors
    /// It is one that the subscription did not ask for, or something is known of it from before.
    pub fn delivered(
        &mut self,
        subscription: &SubscriptionName,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let Some(anew) = self.anew.get_mut(subscription) else {
            return Ok(());
        };
        let wish = self.wishes.get(subscription).copied().unwrap_or_default();
        let position = delivery.position;
        let broken = |what: String| Err(Violation::new(CHECK, format!("{subscription}: {what}")));
        if (wish.begins_late || anew.is_topic_new) && position <= anew.last {
            let last = anew.last;
            return broken(format!(
                "{position} comes, which was there before it began, behind {last}"
            ));
        }
        if !anew.seen.insert(position) {
            return Ok(());
        }
        if delivery.redelivery_count > 0 {
            let times = delivery.redelivery_count;
            return broken(format!(
                "{position} comes for the first time, and is said to have come {times} times"
            ));
        }
        match &delivery.ack_set {
            Some(left) if !wish.filters => broken(format!(
                "{position} comes for the first time, and only {left:?} of it"
            )),
            _ => Ok(()),
        }
    }

    /// The house has died. Answers which subscriptions were about to end.
    pub fn house_died(&mut self) -> Vec<SubscriptionName> {
        let asked = std::mem::take(&mut self.asked).into_values();
        asked.map(|asked| asked.subscription).collect()
    }
}

/// Who is refused at once has changed nothing; nor has an attempt that failed, as long as the topic is there. Of one that was cut
/// off nobody hears how it went.
fn fate_after(refusal: &Refusal) -> Fate {
    match refusal.code {
        RefusalCode::ServiceNotReady | RefusalCode::PersistenceError => Fate::InDoubt,
        _ => Fate::Stays,
    }
}
