//! Decides whether an entry may be sent while earlier ones are unconfirmed.
//!
//! After rejecting an entry, Apache Pulsar stores those in flight behind it, and its deduplication
//! then drops the retry. It does not announce a topic's limits. So an entry that exceeds all
//! confirmed ones in some respect is followed only by entries that the same limit would reject too.

use hulse_pulsar_wire::client::EncodedEntry;
use hulse_pulsar_wire::peek::MetadataPeek;

/// What a topic policy can limit: an entry's size, its delay and its lack of encryption.
#[derive(Clone, Copy, Default)]
pub(super) struct Demands([u64; 3]);

impl Demands {
    pub fn of(metadata: &MetadataPeek<'_>, sent: &EncodedEntry) -> Demands {
        let is_exempt_from_size_limit = sent.is_chunk;
        let due_ms = (metadata.deliver_at_time_ms).and_then(|it| u64::try_from(it).ok());
        Demands([
            if is_exempt_from_size_limit {
                0
            } else {
                sent.bytes.len() as u64
            },
            due_ms.unwrap_or(0).saturating_sub(metadata.publish_time_ms),
            u64::from(!metadata.encrypted),
        ])
    }

    fn raise_to(&mut self, other: Demands) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own = other.max(*own);
        }
    }
}

/// The highest demands that one producer has sent, and that the remote has confirmed.
#[derive(Default)]
pub(super) struct Acceptance {
    sent: Demands,
    confirmed: Demands,
}

impl Acceptance {
    /// Counts the entry as sent, unless it must wait for a receipt.
    pub fn try_send(&mut self, next: Demands) -> bool {
        let mut limits = self.sent.0.into_iter().zip(self.confirmed.0).zip(next.0);
        let may_send = limits.all(|((sent, confirmed), next)| sent <= confirmed.max(next));
        if may_send {
            self.sent.raise_to(next);
        }
        may_send
    }

    /// Returns whether a waiting entry is worth another try.
    pub fn confirm(&mut self, entry: Demands) -> bool {
        let before = self.confirmed.0;
        self.confirmed.raise_to(entry);
        self.confirmed.0 != before
    }
}
