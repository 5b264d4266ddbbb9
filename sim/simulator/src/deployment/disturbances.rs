//! When each fault and each operation has acted on a site.

use crate::switches::Switch;
use hulse_sim_os::elapsed;
use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

/// A period that is under way ends at [`Duration::MAX`].
#[derive(Default)]
pub struct Disturbances(RefCell<Vec<(Switch, Range<Duration>)>>);

/// The disturbance lasts until this is dropped.
pub struct Period<'a> {
    disturbances: &'a Disturbances,
    index: usize,
}

impl Disturbances {
    pub fn begin(&self, switch: Switch) -> Period<'_> {
        let mut periods = self.0.borrow_mut();
        periods.push((switch, elapsed()..Duration::MAX));
        Period {
            disturbances: self,
            index: periods.len() - 1,
        }
    }

    /// Whether one of these switches has acted at some time in `period`.
    pub fn overlaps(&self, switches: &[Switch], period: Range<Duration>) -> bool {
        self.0.borrow().iter().any(|(switch, active)| {
            switches.contains(switch) && active.start <= period.end && period.start <= active.end
        })
    }
}

impl Drop for Period<'_> {
    fn drop(&mut self) {
        let (_, active) = &mut self.disturbances.0.borrow_mut()[self.index];
        active.end = elapsed();
    }
}
