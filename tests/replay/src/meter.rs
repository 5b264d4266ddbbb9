//! The steps of a message, and the function in which callgrind counts one of them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Callgrind cannot give these, because it counts calls also outside the function.
static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    DecodeSend,
    SessionSend,
    ShardPublish,
    /// The shard handles the storage's replies: it confirms entries and dispatches them.
    ShardDispatch,
    /// Sessions turn events into frames, and learn that those were written.
    SessionDeliver,
    Encode,
    /// The shard learns that deliveries were written, and dispatches those that waited for this.
    ShardWritten,
    /// With FLOW, like the next two.
    DecodeAck,
    SessionAck,
    ShardAck,
    ShardTimers,
    /// Each of the above.
    All,
}

pub const STEPS: [(&str, Step); 12] = [
    ("decode-send", Step::DecodeSend),
    ("session-send", Step::SessionSend),
    ("shard-publish", Step::ShardPublish),
    ("shard-dispatch", Step::ShardDispatch),
    ("session-deliver", Step::SessionDeliver),
    ("encode", Step::Encode),
    ("shard-written", Step::ShardWritten),
    ("decode-ack", Step::DecodeAck),
    ("session-ack", Step::SessionAck),
    ("shard-ack", Step::ShardAck),
    ("shard-timers", Step::ShardTimers),
    ("all", Step::All),
];

/// The steps from a client's bytes to the shard.
#[derive(Clone, Copy)]
pub struct RequestSteps {
    pub decode: Step,
    pub session: Step,
    pub shard: Step,
}

pub const PUBLISHING: RequestSteps = RequestSteps {
    decode: Step::DecodeSend,
    session: Step::SessionSend,
    shard: Step::ShardPublish,
};

pub const ACKNOWLEDGING: RequestSteps = RequestSteps {
    decode: Step::DecodeAck,
    session: Step::SessionAck,
    shard: Step::ShardAck,
};

/// The step to count, if any.
#[derive(Clone, Copy)]
pub struct Meter(pub Option<Step>);

impl Meter {
    pub fn run(self, step: Step, mut work: impl FnMut()) {
        if self.0 == Some(step) || self.0 == Some(Step::All) {
            let used = allocation_counter::measure(|| counted(&mut work));
            ALLOCATIONS.fetch_add(used.count_total, Relaxed);
        } else {
            work();
        }
    }
}

/// The allocations and reallocations of the counted step so far.
pub fn allocations() -> u64 {
    ALLOCATIONS.load(Relaxed)
}

/// The `counts` stage gives this function's name to callgrind's `--toggle-collect`.
#[inline(never)]
pub fn counted(work: &mut dyn FnMut()) {
    work();
    // As a tail call, the work would not run inside this function.
    std::hint::black_box(());
}
