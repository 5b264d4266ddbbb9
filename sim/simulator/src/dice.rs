//! The random choices of clients, operators and faults, which all run on one thread.

use hulse_io::Rng;
use hulse_sim_io::SimRng;
use std::cell::RefCell;
use std::time::Duration;

thread_local! {
    static RNG: RefCell<SimRng> = RefCell::new(SimRng::new(0));
}

pub fn seed(seed: u64) {
    RNG.set(SimRng::new(seed.rotate_left(32)));
}

pub fn below(limit: usize) -> usize {
    RNG.with_borrow_mut(|rng| rng.below(limit as u64) as usize)
}

pub fn one_in(count: usize) -> bool {
    below(count) == 0
}

pub fn pick<T: Clone>(values: &[T]) -> T {
    values[below(values.len())].clone()
}

/// A generator for another thread or library.
pub fn fork() -> SimRng {
    SimRng::new(RNG.with_borrow_mut(Rng::next_u64))
}

/// Up to this many milliseconds.
pub fn millis(max: usize) -> Duration {
    Duration::from_millis(below(max + 1) as u64)
}

/// Sleeps for up to this many milliseconds.
pub async fn pause(max: usize) {
    tokio::time::sleep(millis(max)).await;
}
