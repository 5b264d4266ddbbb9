//! Topic operations that take several metadata updates. Each holds the topic's lease and stores an
//! intent record while it runs. Any broker completes an intent that has no lease.

mod deletion;
mod expansion;
mod inactive;
mod lease;
mod namespace_deletion;
mod recovery;

pub(crate) use lease::LeasedTopic;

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
