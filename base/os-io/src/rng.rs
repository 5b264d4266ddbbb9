//! Buffered randomness from the operating system.

use std::io;

use hulse_io::Rng;

const POOL_BYTES: usize = 256;

/// An RNG backed by `getrandom`.
#[derive(Debug)]
pub struct OsRng {
    pool: [u8; POOL_BYTES],
    used: usize,
}

impl OsRng {
    /// Creates the RNG and fills its buffer.
    ///
    /// # Errors
    /// The system has no source of randomness.
    pub fn new() -> io::Result<OsRng> {
        let mut rng = OsRng {
            pool: [0; POOL_BYTES],
            used: 0,
        };
        rng.refill()?;
        Ok(rng)
    }

    fn refill(&mut self) -> io::Result<()> {
        getrandom::fill(&mut self.pool)?;
        self.used = 0;
        Ok(())
    }
}

impl Rng for OsRng {
    fn next_u64(&mut self) -> u64 {
        if self.used + 8 > POOL_BYTES {
            // Invariant: `getrandom` keeps working once it has succeeded.
            assert!(
                self.refill().is_ok(),
                "the system's source of randomness stopped working"
            );
        }
        let mut eight = [0; 8];
        eight.copy_from_slice(&self.pool[self.used..self.used + 8]);
        self.used += 8;
        u64::from_le_bytes(eight)
    }
}
