//! Both stores in memory.

use super::Stores;
use bytes::Bytes;
use hulse_ledger_store::memory::MemoryLedgerStore;
use hulse_ledger_store::{LedgerReply, LedgerRequest};
use hulse_metadata_store::memory::MemoryStore;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::Now;
use hulse_sim_io::SimRng;

pub struct InMemory {
    pub ledgers: MemoryLedgerStore,
    pub metadata: MemoryStore,
    rng: SimRng,
}

impl InMemory {
    pub fn reliable() -> InMemory {
        InMemory {
            ledgers: MemoryLedgerStore::new(hulse_ledger_store::memory::Faults::default()),
            metadata: MemoryStore::reliable(),
            rng: SimRng::new(0),
        }
    }

    pub fn with_delays(seed: u64) -> InMemory {
        InMemory::with_faults(seed, 0, hulse_metadata_store::Faults::delays_only())
    }

    pub fn with_all_faults(seed: u64) -> InMemory {
        let metadata = hulse_metadata_store::Faults {
            other_writer: 20,
            ..hulse_metadata_store::Faults::all()
        };
        InMemory::with_faults(seed, 40, metadata)
    }

    fn with_faults(
        seed: u64,
        timeouts_per_thousand: u64,
        metadata: hulse_metadata_store::Faults,
    ) -> InMemory {
        let faults = hulse_ledger_store::memory::Faults {
            delay_steps_max: 3,
            timeouts_per_thousand,
        };
        InMemory {
            ledgers: MemoryLedgerStore::new(faults),
            metadata: MemoryStore::with_faults(metadata),
            rng: SimRng::new(seed),
        }
    }
}

impl Stores for InMemory {
    fn step(
        &mut self,
        _: Now,
        ledgers: Vec<LedgerRequest>,
        metadata: Vec<MetadataRequest>,
    ) -> (Vec<LedgerReply>, Vec<MetadataReply>) {
        self.ledgers.submit(ledgers);
        self.metadata.submit(metadata);
        (
            self.ledgers.step(&mut self.rng),
            self.metadata.step(&mut self.rng),
        )
    }

    fn put(&mut self, path: &str, value: &str) {
        let value = Bytes::copy_from_slice(value.as_bytes());
        self.metadata
            .write_externally(path, Some(value))
            .expect("the path is valid");
    }

    fn crash(&mut self) {
        self.ledgers.restart(&mut self.rng);
        self.metadata.lose_session();
        while !self.metadata.is_idle() {
            self.metadata.step(&mut self.rng);
        }
    }
}
