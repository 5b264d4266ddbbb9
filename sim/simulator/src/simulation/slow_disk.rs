//! A disk that stands still for a second now and then: nothing is written meanwhile, and whoever needs no write goes on.

use super::{Event, Simulation};
use hulse_model::Instant;
use std::time::Duration;

const STALL_DURATION: Duration = Duration::from_secs(1);

/// Whether the disk writes.
#[derive(Default)]
pub(super) struct DiskStall {
    /// Not before.
    until: Instant,
    /// Messages that had been received when it stopped.
    received: u64,
}

impl Simulation {
    pub(super) fn stall_disk(&mut self) {
        let now = self.events.now().instant;
        if self.disk_stall.until > now {
            return;
        }
        self.counts.add("fault: the disk stands still");
        self.log(format_args!("the disk stands still"));
        self.disk_stall = DiskStall {
            until: now.after(STALL_DURATION),
            received: self.history.received,
        };
        self.events
            .schedule_at(self.disk_stall.until, Event::EndDiskStall);
    }

    pub(super) fn end_disk_stall(&mut self) {
        let received = self.history.received - self.disk_stall.received;
        let name = "messages received while the disk stood still";
        self.counts.add_many(name, received);
    }

    /// A turn that writes.
    pub(super) fn schedule_write(&mut self, delay: Duration, event: Event) {
        let instant = self.events.now().instant.after(delay);
        self.events
            .schedule_at(instant.max(self.disk_stall.until), event);
    }
}
