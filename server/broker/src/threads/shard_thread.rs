//! The thread of a desk, and whoever stands in for it: take what waits, one turn, hand out all of it.

use super::journal::JournalHandle;
use super::log_limiter::LogLimiter;
use super::metadata::{MetadataBatch, MetadataQueue, ReplyTo};
use super::shard_inbox::{InlineExecutor, ShardInbox};
use crate::context;
use crate::counters::{Counters, add};
use crate::registry::SessionRegistry;
use crate::shard_client::ShardClient;
use crate::supervisor::Supervisor;
use hulse_model::Now;
use hulse_os_io::OsClock;
use hulse_os_io::clock::thread_worked;
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardRequest};
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// A turn that has taken so long is the last portion's.
const ITERATION_BUDGET: Duration = Duration::from_micros(500);

/// How long a turn is meant to take at most.
const ITERATION_MAX: Duration = Duration::from_millis(1);

/// Inputs between two looks at the clock.
const INPUTS_PER_CHUNK: usize = 16;

/// What a desk's thread needs.
pub struct ShardContext {
    /// What waits for it.
    pub inbox: Arc<ShardInbox>,
    /// What waits for each desk, this one included: couriers write to topics of all shards.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Where its letters go.
    pub registry: Arc<SessionRegistry>,
    /// Where its entries go, and where old ones come from.
    pub journal: JournalHandle,
    /// Where small truths are kept.
    pub metadata: Arc<MetadataQueue>,
    /// Who waits for answers about the shard.
    pub shard_client: Arc<ShardClient>,
    /// The only clock.
    pub clock: OsClock,
    /// For the metrics page.
    pub counters: Arc<Counters>,
}

/// A desk, at which one thread sits at a time: its own, or one that stands in for it.
struct ShardRunner {
    context: ShardContext,
    supervisor: Supervisor,
    work: Mutex<ShardState>,
}

/// What the one who sits there works with.
struct ShardState {
    shard: Shard,
    inputs: Vec<ShardInput>,
    outputs: ShardOutputs,
    reports: LogLimiter,
    is_stopping: bool,
}

/// Starts the thread. It ends when `Shutdown` was asked and all is saved.
pub fn start(
    supervisor: &Supervisor,
    index: usize,
    shard: Shard,
    context: ShardContext,
) -> io::Result<JoinHandle<()>> {
    let runner = Arc::new(ShardRunner {
        context,
        supervisor: supervisor.clone(),
        work: Mutex::new(ShardState {
            shard,
            inputs: Vec::new(),
            outputs: ShardOutputs::default(),
            reports: LogLimiter::default(),
            is_stopping: false,
        }),
    });
    let executor: Weak<ShardRunner> = Arc::downgrade(&runner);
    runner.context.inbox.set_inline_executor(executor);
    // Its first turn need not wait for a visitor: there may be something to do for topics that sleep.
    runner.context.inbox.push([ShardInput::Timeout]);
    supervisor.spawn(&format!("hulse-desk-{index}"), move || runner.work())
}

impl ShardRunner {
    fn work(&self) {
        let inbox = &self.context.inbox;
        loop {
            inbox.wait(|| self.accepts_commands());
            // Broken by somebody who stood in, and who has told fate: the process ends.
            let Ok(mut work) = self.work.lock() else {
                break;
            };
            self.step(&mut work);
            if work.is_stopping && work.shard.is_idle() {
                break;
            }
        }
        inbox.close();
    }

    fn accepts_commands(&self) -> bool {
        let backlog = self.context.journal.backlog_bytes();
        self.context.inbox.accepts_commands(backlog)
    }

    /// Takes what waits, decides, hands out all of it. True if something is left for the desk's thread.
    fn step(&self, work: &mut ShardState) -> bool {
        let context = &self.context;
        let accepts_commands = self.accepts_commands();
        context.inbox.take(&mut work.inputs, accepts_commands);
        let now = context::read_clock(&context.clock);
        if !work.inputs.is_empty() || is_due(work.outputs.next_deadline, now) {
            let is_shutdown = |input| matches!(input, &ShardInput::Request(ShardRequest::Shutdown));
            work.is_stopping |= work.inputs.iter().any(is_shutdown);
            add(&context.counters.shard_inputs, work.inputs.len() as u64);
            context.process_inputs(&mut work.shard, &mut work.inputs, &mut work.outputs);
            let reports = work.outputs.reports.drain(..).map(|(_, text)| text);
            work.reports
                .log(now.instant, reports, |text| tracing::warn!("{text}"));
        }
        let deadline = work.outputs.next_deadline;
        let deadline = deadline.map(|instant| context::to_std_instant(&context.clock, instant));
        context.inbox.set_deadline(deadline) || work.is_stopping
    }
}

impl InlineExecutor for ShardRunner {
    fn try_run_inline(&self) -> bool {
        // A connection's task would swallow a panic; the process must end with it.
        let done = self.supervisor.catch_panic("desk's stand-in", || {
            let mut work = self.work.try_lock().ok()?;
            Some(self.step(&mut work))
        });
        if done == Some(Some(true)) {
            self.context.inbox.wake();
        }
        matches!(done, Some(Some(_)))
    }
}

impl ShardContext {
    /// Decides about all inputs, in as many turns as it takes: nobody's answer waits until the last one is thought of, and
    /// who wants to be woken is, between two turns.
    fn process_inputs(
        &self,
        shard: &mut Shard,
        inputs: &mut Vec<ShardInput>,
        outputs: &mut ShardOutputs,
    ) {
        let mut chunk = Vec::new();
        let mut waiting = inputs.drain(..);
        loop {
            let now = context::read_clock(&self.clock);
            let (started, cpu_time_before) = (Instant::now(), thread_worked());
            if is_due(outputs.next_deadline, now) {
                chunk.push(ShardInput::Timeout);
            }
            loop {
                chunk.extend(waiting.by_ref().take(INPUTS_PER_CHUNK));
                shard.step(now, &mut chunk, outputs);
                if waiting.len() == 0 || started.elapsed() >= ITERATION_BUDGET {
                    break;
                }
            }
            self.dispatch_outputs(outputs);
            // Of a long one only the work counts: on a busy machine others had the processor meanwhile.
            let elapsed = match started.elapsed() {
                elapsed if elapsed > ITERATION_MAX => {
                    thread_worked().saturating_sub(cpu_time_before)
                }
                elapsed => elapsed,
            };
            self.counters.shard_iteration.record(elapsed);
            if waiting.len() == 0 {
                return;
            }
        }
    }

    fn dispatch_outputs(&self, outputs: &mut ShardOutputs) {
        // The disk first: it takes longest.
        if !outputs.bookie.is_empty() {
            self.journal
                .send(std::mem::take(&mut outputs.bookie), &self.inbox);
        }
        if !outputs.metadata.is_empty() {
            let requests = std::mem::take(&mut outputs.metadata);
            let caller = ReplyTo::Shard(Arc::clone(&self.inbox));
            // The store outlives the desks; were it gone, the process would be ending.
            self.metadata.push(MetadataBatch { requests, caller });
        }
        for (shard, input) in outputs.cross_shard.drain(..) {
            if let Some(inbox) = self.inboxes.get(shard.index()) {
                inbox.push([input]);
            }
        }
        self.registry.dispatch(outputs.events.drain(..));
        for response in outputs.responses.drain(..) {
            self.shard_client.handle_response(response);
        }
    }
}

fn is_due(wake_at: Option<hulse_model::Instant>, now: Now) -> bool {
    wake_at.is_some_and(|instant| instant <= now.instant)
}
