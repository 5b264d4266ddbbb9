//! Chance, which comes from outside so that a seed can repeat it.

/// A source of numbers that nobody predicts, or that a seed repeats.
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

    /// True `times` out of `of`.
    fn chance(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }
}
