//! A disk that stands still for a second now and then: nothing is written meanwhile, and whoever needs no write goes on.

use super::{City, Event};
use hulse_model::Moment;
use std::time::Duration;

const STANDSTILL: Duration = Duration::from_secs(1);

/// Whether the disk writes.
#[derive(Default)]
pub(super) struct Writing {
    /// Not before.
    from: Moment,
    /// Messages that had been received when it stopped.
    received: u64,
}

impl City {
    pub(super) fn stop_disk(&mut self) {
        let now = self.heap.now().moment;
        if self.writing.from > now {
            return;
        }
        self.counts.add("fault: the disk stands still");
        self.say(format_args!("the disk stands still"));
        self.writing = Writing {
            from: now.after(STANDSTILL),
            received: self.history.received,
        };
        self.heap.put_at(self.writing.from, Event::DiskWritesAgain);
    }

    pub(super) fn disk_writes_again(&mut self) {
        let received = self.history.received - self.writing.received;
        let name = "messages received while the disk stood still";
        self.counts.add_many(name, received);
    }

    /// A turn that writes.
    pub(super) fn put_write(&mut self, delay: Duration, event: Event) {
        let moment = self.heap.now().moment.after(delay);
        self.heap.put_at(moment.max(self.writing.from), event);
    }
}
