//! Randomness, injected so that simulations are reproducible from a seed.

/// A random number generator, either unpredictable or seeded.
pub trait Rng: Send {
    /// The next 64 bits.
    fn next_u64(&mut self) -> u64;

    /// A number in `0..limit`; 0 when `limit` is 0.
    fn below(&mut self, limit: u64) -> u64 {
        if limit == 0 {
            0
        } else {
            self.next_u64() % limit
        }
    }

    /// Returns true with probability `numerator / denominator`.
    fn chance(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }
}
