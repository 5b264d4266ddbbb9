//! Topic operations that take several metadata updates. Each stores an intent record while it runs,
//! so that the next start can complete it.

mod deletion;
mod expansion;
mod recovery;
mod topic_locks;

use crate::facade::BrokerFacade;
use topic_locks::TopicLocks;

/// Deletes topics and adds partitions.
pub struct Workflows {
    broker: BrokerFacade,
    locks: TopicLocks,
}

impl Workflows {
    pub fn new(broker: BrokerFacade) -> Workflows {
        let locks = TopicLocks::default();
        Workflows { broker, locks }
    }
}
