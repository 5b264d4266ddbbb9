//! Others fill the disk: what is left is little or nothing, until they make room again.

use super::{Event, Simulation};
use hulse_io::{Disk, Rng};
use std::time::Duration;

/// How often the house looks how much room there is.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Simulation {
    /// Somebody leaves little of the disk, or nothing, for a while.
    pub(super) fn fill_disk(&mut self) {
        let segment_bytes = u64::from(self.plan.segment_bytes);
        let free = match self.rng.below(3) {
            0 => 0,
            _ => self.rng.below(6 * segment_bytes),
        };
        self.counts.add(match free < segment_bytes {
            true => "fault: the disk is full",
            false => "fault: the disk is nearly full",
        });
        self.log(format_args!("the disk has {free} bytes left"));
        // Of a batch some may be there when it turns out that others cannot be stored.
        self.checker.dead_letters.expect_unique_since(None);
        self.checker.set_disk_low(true);
        self.disk.limit_bytes(Some(self.disk.used_bytes() + free));
        let was_limited = std::mem::replace(&mut self.disk_is_limited, true);
        let until = self.random_deadline(Duration::from_millis(200));
        self.events.schedule_at(until, Event::FreeDiskSpace);
        if !was_limited {
            self.events
                .schedule_after(CHECK_INTERVAL, Event::CheckDiskSpace(self.generation));
        }
    }

    pub(super) fn free_disk_space(&mut self) {
        self.disk.limit_bytes(None);
        self.disk_is_limited = false;
        self.checker.set_disk_low(false);
        self.check_disk_space();
    }

    /// The house looks, and looks again as long as there is a limit.
    pub(super) fn check_disk_space(&mut self) {
        let free = self.disk.free_bytes().ok().flatten();
        let segment_bytes = u64::from(self.plan.segment_bytes);
        self.with_broker(|broker, _| broker.check_disk_space(free, segment_bytes));
        if self.disk_is_limited {
            self.events
                .schedule_after(CHECK_INTERVAL, Event::CheckDiskSpace(self.generation));
        }
    }
}
