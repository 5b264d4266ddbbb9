use bytes::Bytes;
use hulse_io::Rng;

use crate::suite::{self, StoreUnderTest};
use crate::{Faults, LedgerError, LedgerReply, LedgerRequest, MemoryLedgerStore};

/// Good enough for tests, and avoids a dependency.
struct XorShift(u64);

impl Rng for XorShift {
    fn next_u64(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }
}

fn seeded_rng(seed: u64) -> XorShift {
    XorShift(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
}

struct Memory {
    store: MemoryLedgerStore,
    rng: XorShift,
}

impl StoreUnderTest for Memory {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        self.store.submit(requests);
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        self.store.step(&mut self.rng)
    }

    fn restart(&mut self) {
        self.store.restart(&mut self.rng);
    }
}

fn memory(faults: Faults, seed: u64) -> Box<dyn StoreUnderTest> {
    Box::new(Memory {
        store: MemoryLedgerStore::new(faults),
        rng: seeded_rng(seed),
    })
}

const FAULTS: Faults = Faults {
    delay_steps_max: 5,
    timeouts_per_thousand: 60,
};

#[test]
fn passes_the_suite() {
    suite::run(|| memory(Faults::default(), 1));
}

#[test]
fn passes_the_suite_with_delays() {
    let late = Faults {
        delay_steps_max: 7,
        timeouts_per_thousand: 0,
    };
    suite::run(|| memory(late, 2));
}

#[test]
fn injected_faults_stay_within_the_contract() {
    suite::run_with_faults(
        60,
        |seed| memory(FAULTS, seed),
        |seed| Box::new(seeded_rng(seed + 1000)),
    );
}

#[test]
fn appends_fail_while_full() {
    let mut store = MemoryLedgerStore::new(Faults::default());
    let mut rng = seeded_rng(3);
    store.submit(vec![LedgerRequest::Create {
        op_id: 1,
        quorum: None,
        custom: Vec::new(),
    }]);
    assert_eq!(
        store.step(&mut rng),
        [LedgerReply::Created {
            op_id: 1,
            result: Ok(1)
        }]
    );
    let append = || LedgerRequest::Append {
        ledger: 1,
        entry: 0,
        last_confirmed: -1,
        length: 1,
        body: Bytes::from_static(b"x"),
    };
    store.set_full(true);
    store.submit(vec![append()]);
    let rejected = store.step(&mut rng);
    assert!(matches!(
        rejected[..],
        [LedgerReply::Appended {
            result: Err(LedgerError::Full(_)),
            ..
        }]
    ));
    store.set_full(false);
    store.submit(vec![append()]);
    assert!(matches!(
        store.step(&mut rng)[..],
        [LedgerReply::Appended { result: Ok(()), .. }]
    ));
    assert!(store.is_idle());
}

#[test]
fn timed_out_appends_are_sometimes_applied() {
    let mut ends = std::collections::BTreeSet::new();
    for seed in 0..40 {
        let mut store = MemoryLedgerStore::new(Faults::default());
        let mut rng = seeded_rng(seed);
        store.submit(vec![LedgerRequest::Create {
            op_id: 1,
            quorum: None,
            custom: Vec::new(),
        }]);
        store.step(&mut rng);
        store.set_faults(Faults {
            delay_steps_max: 0,
            timeouts_per_thousand: 1000,
        });
        store.submit(vec![LedgerRequest::Append {
            ledger: 1,
            entry: 0,
            last_confirmed: -1,
            length: 0,
            body: Bytes::new(),
        }]);
        store.step(&mut rng);
        store.set_faults(Faults::default());
        store.submit(vec![LedgerRequest::Recover {
            op_id: 2,
            ledger: 1,
        }]);
        match &store.step(&mut rng)[..] {
            [
                LedgerReply::Recovered {
                    result: Ok((last, _)),
                    ..
                },
            ] => ends.insert(*last),
            other => panic!("{other:?}"),
        };
    }
    assert_eq!(ends, [-1, 0].into());
}
