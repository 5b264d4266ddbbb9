//! Others fill the disk: what is left is little or nothing, until they make room again.

use super::{City, Event};
use hulse_io::{Dice, Disk};
use std::time::Duration;

/// How often the house looks how much room there is.
const LOOK: Duration = Duration::from_millis(5);

impl City {
    /// Somebody leaves little of the disk, or nothing, for a while.
    pub(super) fn fill_disk(&mut self) {
        let segment_bytes = u64::from(self.plan.segment_bytes);
        let free = match self.dice.below(3) {
            0 => 0,
            _ => self.dice.below(6 * segment_bytes),
        };
        self.counts.add(match free < segment_bytes {
            true => "fault: the disk is full",
            false => "fault: the disk is nearly full",
        });
        self.say(format_args!("the disk has {free} bytes left"));
        // Of a batch some may be there when it turns out that others cannot be stored.
        self.door.dead_letters.sends_once_since(None);
        self.door.disk_is_short(true);
        self.disk.limit_bytes(Some(self.disk.used_bytes() + free));
        let was_limited = std::mem::replace(&mut self.disk_is_limited, true);
        let until = self.a_moment_within(Duration::from_millis(200));
        self.heap.put_at(until, Event::DiskHasRoom);
        if !was_limited {
            self.heap.put_after(LOOK, Event::LookAtDisk(self.life));
        }
    }

    pub(super) fn disk_has_room(&mut self) {
        self.disk.limit_bytes(None);
        self.disk_is_limited = false;
        self.door.disk_is_short(false);
        self.look_at_disk();
    }

    /// The house looks, and looks again as long as there is a limit.
    pub(super) fn look_at_disk(&mut self) {
        let free = self.disk.free_bytes().ok().flatten();
        let segment_bytes = u64::from(self.plan.segment_bytes);
        self.with_house(|house, _| house.look_at_disk(free, segment_bytes));
        if self.disk_is_limited {
            self.heap.put_after(LOOK, Event::LookAtDisk(self.life));
        }
    }
}
