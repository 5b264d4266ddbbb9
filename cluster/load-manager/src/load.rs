//! The one measure by which bundles and brokers are compared.
//!
//! Load is traffic in bytes per second, plus a fixed cost for each message and each bundle. Unlike
//! CPU usage it adds up, so the effect of a move is known before the move is made.

/// What a message costs in addition to its bytes.
const MESSAGE_COST: f64 = 1024.0;

/// What a bundle costs without traffic. It makes idle bundles spread evenly.
const BUNDLE_COST: f64 = 16.0 * 1024.0;

/// The load of one or more bundles.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Load {
    /// In bytes per second.
    pub(crate) cost: f64,
    pub(crate) topics: u64,
}

impl Load {
    /// Both rates are the sum of incoming and outgoing traffic.
    pub(crate) fn new(bundles: u64, topics: u64, message_rate: f64, throughput: f64) -> Load {
        let traffic = throughput + MESSAGE_COST * message_rate;
        // Quotas and reports are outside input. The upper limit keeps every sum finite and exact
        // enough to subtract from.
        let traffic = if traffic > 0.0 {
            traffic.min(1e15)
        } else {
            0.0
        };
        Load {
            cost: traffic + BUNDLE_COST * bundles as f64,
            topics,
        }
    }
}
