//! Topic operations that take several metadata updates. Each holds the topic's lease and stores its
//! `TopicState` while it runs. Any broker completes one that has lost its lease.

mod deletion;
mod expansion;
mod inactive;
mod lease;
mod namespace_deletion;
mod recovery;
mod sharing;

pub(crate) use deletion::Condition;
pub(crate) use lease::LeasedTopic;
pub(crate) use sharing::Sharing;

use crate::facade::BrokerFacade;

/// Deletes topics and adds partitions.
pub struct Workflows {
    broker: BrokerFacade,
}

impl Workflows {
    pub fn new(broker: BrokerFacade) -> Workflows {
        Workflows { broker }
    }
}
