//! Runs the conformance and fault injection tests on the in-memory logs.

use hulse_events::{LogReply, LogRequest};
use hulse_model::{NamespaceName, TopicName};
use hulse_sim_io::SimRng;
use hulse_topic_log::memory::{Faults, MemoryLogs};
use hulse_topic_log::suite::{self, LogsUnderTest};

struct Memory {
    logs: MemoryLogs,
    rng: SimRng,
}

impl LogsUnderTest for Memory {
    fn create_namespace(&mut self, namespace: &NamespaceName) {
        self.logs.create_namespace(namespace);
    }

    fn create_partitioned(&mut self, topic: &TopicName, partitions: u32) {
        self.logs.create_partitioned(topic, partitions);
    }

    fn submit(&mut self, topic: &TopicName, request: LogRequest) {
        self.logs.submit(topic, request);
    }

    fn step(&mut self) -> Vec<(TopicName, LogReply)> {
        self.logs.step(&mut self.rng)
    }

    fn crash(&mut self) {
        self.logs.crash(&mut self.rng);
    }
}

#[test]
fn passes_the_suite() {
    suite::run(|| Memory {
        logs: MemoryLogs::reliable(),
        rng: SimRng::new(1),
    });
    suite::run(|| Memory {
        logs: MemoryLogs::with_faults(Faults::delays_only()),
        rng: SimRng::new(2),
    });
}

#[test]
fn loses_nothing_under_faults() {
    let (mut stored, mut interruptions) = (0, 0);
    for seed in 0..300 {
        let logs = MemoryLogs::with_faults(Faults::all());
        let mut memory = Memory {
            logs,
            rng: SimRng::new(seed),
        };
        let stats = suite::run_with_faults(&mut memory, &mut SimRng::new(!seed));
        stored += stats.stored;
        interruptions += stats.interruptions;
    }
    assert!(
        stored > 20_000 && interruptions > 1_000,
        "{stored} stored, {interruptions} interruptions"
    );
}
