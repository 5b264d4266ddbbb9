//! Writes a small fixture in the current disk format: `cargo run -p hulse-bookie --example
//! write-fixture -- DIR`.
//!
//! Run once for each released format. The result is committed under `tests/fixtures/format-N` and
//! opened by the tests of every later version.

use std::sync::Arc;

use hulse_bookie::Bookie;
use hulse_os_io::OsDisk;

#[path = "../tests/it/format_fixtures/fixture_content.rs"]
mod fixture_content;

use fixture_content::{LEDGERS, body, length, settings};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args()
        .nth(1)
        .ok_or("missing argument: output directory")?;
    let disk = Arc::new(OsDisk::new(directory)?);
    let mut bookie = Bookie::open(disk.clone(), settings())?;
    let most = LEDGERS.iter().map(|(_, count)| *count).max().unwrap_or(0);
    for entry in 0..most {
        for (ledger, count) in LEDGERS {
            if entry < *count {
                bookie.append(
                    *ledger,
                    entry,
                    entry - 1,
                    length(*ledger, entry),
                    body(*ledger, entry),
                );
            }
        }
        for done in bookie.commit() {
            done.result?;
        }
        // A full segment, one closed early, and one left open.
        if entry == most / 2 {
            bookie.close()?;
            bookie = Bookie::open(disk.clone(), settings())?;
        }
    }
    Ok(())
}
