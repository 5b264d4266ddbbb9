//! Fault injection: the disk is temporarily full or nearly full.

use super::{Event, Simulation};
use hulse_io::{Disk, Rng};
use std::time::Duration;

/// How often the broker checks free disk space.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Simulation {
    /// Limits free space to little or nothing for a random time.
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
        // A batch of dead letters may be stored only in part, so duplicates are possible.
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

    /// Reports free space to the broker, and repeats while space is limited.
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
