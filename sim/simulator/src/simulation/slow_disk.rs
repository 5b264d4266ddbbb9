//! Fault injection: disk writes stall for a second, while work that needs no write continues.

use super::{Event, Simulation};
use hulse_model::Instant;
use std::time::Duration;

const STALL_DURATION: Duration = Duration::from_secs(1);

/// The current or most recent disk stall.
#[derive(Default)]
pub(super) struct DiskStall {
    /// When writes resume.
    until: Instant,
    /// Number of messages received when the stall began.
    received: u64,
}

impl Simulation {
    pub(super) fn stall_disk(&mut self) {
        let now = self.events.now().instant;
        if self.disk_stall.until > now {
            return;
        }
        self.counts.add("fault: the disk stalls");
        self.log(format_args!("the disk stalls"));
        self.disk_stall = DiskStall {
            until: now.after(STALL_DURATION),
            received: self.history.received,
        };
        self.events
            .schedule_at(self.disk_stall.until, Event::EndDiskStall);
    }

    pub(super) fn end_disk_stall(&mut self) {
        let received = self.history.received - self.disk_stall.received;
        let name = "messages received during disk stalls";
        self.counts.add_many(name, received);
    }

    /// Schedules a step that writes, no earlier than the end of the stall.
    pub(super) fn schedule_write(&mut self, delay: Duration, event: Event) {
        let instant = self.events.now().instant.after(delay);
        self.events
            .schedule_at(instant.max(self.disk_stall.until), event);
    }
}
