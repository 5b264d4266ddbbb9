//! The limited bandwidth of one direction between two hosts.

/// The payload of an Ethernet frame.
const PACKET_BYTES_MAX: u64 = 1460;

/// Packets are smaller on a very slow link, so that bytes keep arriving.
const PACKETS_PER_SECOND_MIN: u64 = 10;

/// Carries one packet at a time. Each connection queues only its next packet, so they take turns.
pub(super) struct Bottleneck {
    bytes_per_second: u64,
    /// When the queued packets have passed, in nanoseconds.
    free_at: u64,
}

impl Bottleneck {
    pub fn new(bytes_per_second: u64) -> Bottleneck {
        Bottleneck {
            bytes_per_second,
            free_at: 0,
        }
    }

    pub fn packet_bytes(&self) -> usize {
        (self.bytes_per_second / PACKETS_PER_SECOND_MIN).clamp(1, PACKET_BYTES_MAX) as usize
    }

    /// Queues a packet, and returns when it has passed.
    pub fn enqueue(&mut self, bytes: usize, now: u64) -> u64 {
        let duration = bytes as u64 * 1_000_000_000 / self.bytes_per_second;
        self.free_at = self.free_at.max(now) + duration;
        self.free_at
    }
}
