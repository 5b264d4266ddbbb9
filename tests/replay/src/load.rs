//! The shapes of the traffic. They are those of `cargo xtask bench pulsar`,
//! with consumers that read from the cache.

use hulse_pulsar_wire::proto::command_subscribe::SubType;

pub const MESSAGES_PER_ROUND: u64 = 2000;

#[derive(Clone, Copy)]
pub struct Load {
    pub name: &'static str,
    pub producers: u64,
    pub producer_connections: u64,
    /// Each has a connection of its own.
    pub consumers: u64,
    /// Below a consumer's share of a round, messages wait for its permits.
    pub receiver_queue_size: u64,
    pub subscription_type: SubType,
    pub payload_bytes: usize,
    /// 1 stands for no batching.
    pub batch_size: u64,
}

const UNBATCHED: Load = Load {
    name: "unbatched",
    producers: 4,
    producer_connections: 4,
    consumers: 4,
    receiver_queue_size: 1000,
    subscription_type: SubType::Shared,
    payload_bytes: 1024,
    batch_size: 1,
};

const TELEMETRY: Load = Load {
    name: "telemetry",
    producers: 500,
    producer_connections: 50,
    consumers: 20,
    receiver_queue_size: 1000,
    subscription_type: SubType::KeyShared,
    payload_bytes: 128,
    batch_size: 1,
};

pub const LOADS: [Load; 4] = [
    TELEMETRY,
    Load {
        name: "lagging",
        receiver_queue_size: 25,
        ..TELEMETRY
    },
    UNBATCHED,
    Load {
        name: "batched",
        batch_size: 100,
        ..UNBATCHED
    },
];

impl Load {
    /// The producers' come first.
    pub fn connections(&self) -> u64 {
        self.producer_connections + self.consumers
    }
}
