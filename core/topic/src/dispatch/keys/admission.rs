//! Whether a consumer may take part in sharing out keys, in Pulsar's words.

use super::sticky::check_slots;
use crate::subscription::Subscription;
use crate::turn::Seat;
use hulse_events::{AddConsumer, KeySharing, RefusalCode, SubscriptionType};

/// Why it may not.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyRefusal {
    /// Whatever the others do.
    Refused(RefusalCode, String),
    /// This consumer has some of the slots that the newcomer names.
    Taken(Seat),
}

impl Subscription {
    /// `add` is of the subscription's type, if that has one.
    pub(crate) fn judge_keys(&self, add: &AddConsumer) -> Result<(), KeyRefusal> {
        let assign = |text| KeyRefusal::Refused(RefusalCode::ConsumerAssignError, text);
        let names_slots = match add.subscription_type {
            SubscriptionType::KeyShared => add.keys.is_sticky,
            SubscriptionType::Exclusive => !add.keys.slots.is_empty(),
            SubscriptionType::Shared | SubscriptionType::Failover => false,
        };
        if names_slots {
            check_slots(&add.keys.slots).map_err(assign)?;
        }
        let Some(keys) = self.keys.as_ref().filter(|_| !self.consumers.is_empty()) else {
            return Ok(());
        };
        if let Some(text) = differs(&keys.sharing, &add.keys) {
            let text = format!("Subscription is of different type. {text}");
            return Err(KeyRefusal::Refused(RefusalCode::ConsumerBusy, text));
        }
        if let Some(text) = keys.is_full() {
            return Err(assign(text));
        }
        match keys.conflict(&add.keys.slots) {
            Some(seat) => Err(KeyRefusal::Taken(seat)),
            None => Ok(()),
        }
    }

    /// What a newcomer is told whose slots are taken.
    pub(crate) fn refuse_taken(&self, by: Seat) -> (RefusalCode, String) {
        let holder = self.consumers.iter().find(|consumer| consumer.seat == by);
        let (name, address) = holder.map_or(("", ""), |one| (&one.name, &one.facts.address));
        let text = format!(
            "Range conflict with consumer Consumer{{consumerId={}, consumerName={name}, address={address}}}",
            by.1
        );
        (RefusalCode::ConsumerAssignError, text)
    }
}

fn differs(there: &KeySharing, comes: &KeySharing) -> Option<String> {
    let mode = |sharing: &KeySharing| match sharing.is_sticky {
        true => "STICKY",
        false => "AUTO_SPLIT",
    };
    if there.is_sticky != comes.is_sticky {
        return Some(format!(
            "Active subscription key_shared mode of '{}' is different than the connecting consumer's key_shared \
             mode '{}'.",
            mode(there),
            mode(comes)
        ));
    }
    let text = match (there.out_of_order, comes.out_of_order) {
        (true, false) => {
            "Active subscription allows out of order delivery while the connecting consumer does not allow it."
        }
        (false, true) => {
            "Active subscription does not allow out of order delivery while the connecting consumer allows it."
        }
        _ => return None,
    };
    Some(text.to_owned())
}
