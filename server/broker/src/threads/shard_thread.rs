//! The shard event loop: takes queued inputs, processes them and dispatches the outputs, either on
//! the shard's thread or inline on the caller's.

use super::shard_inbox::{InlineExecutor, ShardInbox};
use crate::context;
use crate::counters::{Counters, add};
use crate::log_limiter::LogLimiter;
use crate::registry::SessionRegistry;
use crate::remote_calls::RemoteCall;
use crate::shard_client::ShardClient;
use crate::supervisor::Supervisor;
use crate::warnings::Warnings;
use hulse_events::ToTopic;
use hulse_ledger_store::LedgerClient;
use hulse_metadata_store::{MetadataReply, MetadataStore};
use hulse_model::Now;
use hulse_offload::Offloader;
use hulse_os_io::OsClock;
use hulse_os_io::clock::thread_cpu_time;
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardRequest};
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;

/// An iteration starts no further chunk after this time.
const ITERATION_BUDGET: Duration = Duration::from_micros(500);

/// The intended upper bound on an iteration.
const ITERATION_MAX: Duration = Duration::from_millis(1);

/// Inputs processed between clock reads.
const INPUTS_PER_CHUNK: usize = 16;

/// A chunk grows to this size while it ends in a run, whose inputs are cheap.
const RUN_INPUTS_MAX: usize = 64;

/// While inputs are queued, events wait this long for others to share a wakeup and a socket write.
const EVENT_DELAY_MAX: Duration = Duration::from_millis(4);

/// The handles that a shard's event loop needs.
pub struct ShardContext {
    /// This shard's inbox.
    pub inbox: Arc<ShardInbox>,
    /// All inboxes, including this one. Dead-letter producers publish to topics on any shard.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Publishes dead letters to other brokers; `None` in standalone.
    pub remote_dead_letters: Option<UnboundedSender<ToTopic>>,
    /// Takes the calls of transactions to other brokers.
    pub remote_calls: UnboundedSender<RemoteCall>,
    /// Takes the topics to delete for inactivity.
    pub inactive: tokio::sync::mpsc::Sender<hulse_model::TopicName>,
    /// The driver of the replicators' connections.
    pub replication: UnboundedSender<hulse_replicator::NetworkRequest>,
    /// Routes events to sessions.
    pub registry: Arc<SessionRegistry>,
    /// The ledger store client, which replies to `inbox`.
    pub ledgers: Box<dyn LedgerClient>,
    /// The metadata store.
    pub metadata: Arc<dyn MetadataStore>,
    /// The driver of the object stores.
    pub offloader: Arc<Offloader>,
    /// Receives the responses to shard requests.
    pub shard_client: Arc<ShardClient>,
    /// The broker's single time source.
    pub clock: OsClock,
    /// Takes the mistakes that topics see.
    pub warnings: Arc<Warnings>,
    /// I/O layer metrics.
    pub counters: Arc<Counters>,
}

/// Runs a shard on one thread at a time: its own, or a caller executing inline.
struct ShardRunner {
    context: ShardContext,
    supervisor: Supervisor,
    work: Mutex<ShardState>,
}

/// State owned by the thread that is currently running the shard.
struct ShardState {
    shard: Shard,
    inputs: Vec<ShardInput>,
    outputs: ShardOutputs,
    reports: LogLimiter,
    notices: LogLimiter,
    is_stopping: bool,
}

/// Starts the shard thread. It exits after `Shutdown`, once all state is saved.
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
            notices: LogLimiter::default(),
            is_stopping: false,
        }),
    });
    let executor: Weak<ShardRunner> = Arc::downgrade(&runner);
    runner.context.inbox.set_inline_executor(executor);
    // Run the first iteration without waiting for a client, since unloaded topics may need
    // maintenance.
    runner.context.inbox.push([ShardInput::Timeout]);
    supervisor.spawn(&format!("hulse-shard-{index}"), move || runner.work())
}

impl ShardRunner {
    fn work(&self) {
        let inbox = &self.context.inbox;
        loop {
            inbox.wait(|| self.accepts_commands());
            // An inline run panicked and has notified the supervisor; the process is exiting.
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
        !self.context.ledgers.is_saturated()
    }

    /// Processes queued inputs and dispatches the outputs. Returns true if the shard thread needs
    /// to wake up.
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
            let notices = work.outputs.notices.drain(..);
            let notices = notices.map(|(topic, what)| format!("{what} topic {topic}"));
            work.notices
                .log(now.instant, notices, |text| tracing::info!("{text}"));
        }
        let deadline = work.outputs.next_deadline;
        let deadline = deadline.map(|instant| context::to_std_instant(&context.clock, instant));
        context.inbox.set_deadline(deadline) || work.is_stopping
    }
}

impl InlineExecutor for ShardRunner {
    fn try_run_inline(&self) -> bool {
        // A connection task would swallow the panic, but it must be fatal.
        let done = self.supervisor.catch_panic("inline shard", || {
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
    /// Processes all inputs in short iterations, dispatching outputs and firing timers in between
    /// so that neither waits for the whole batch.
    fn process_inputs(
        &self,
        shard: &mut Shard,
        inputs: &mut Vec<ShardInput>,
        outputs: &mut ShardOutputs,
    ) {
        let mut chunk = Vec::with_capacity(inputs.len().min(RUN_INPUTS_MAX));
        let mut waiting = inputs.drain(..);
        let mut events_since = None;
        loop {
            let now = context::read_clock(&self.clock);
            let (started, cpu_time_before) = (Instant::now(), thread_cpu_time());
            if is_due(outputs.next_deadline, now) {
                chunk.push(ShardInput::Timeout);
            }
            loop {
                chunk.extend(waiting.by_ref().take(INPUTS_PER_CHUNK));
                while chunk.len() < RUN_INPUTS_MAX
                    && let (Some(last), Some(next)) = (chunk.last(), waiting.as_slice().first())
                    && last.forms_run_with(next)
                {
                    chunk.extend(waiting.next());
                }
                shard.step(now, &mut chunk, outputs);
                if waiting.len() == 0 || started.elapsed() >= ITERATION_BUDGET {
                    break;
                }
            }
            self.dispatch_requests(outputs);
            // Before the events, so that a client that has its response also finds its warning.
            self.warnings.drain(&mut outputs.warnings, now);
            if waiting.len() == 0
                || events_since.get_or_insert(started).elapsed() >= EVENT_DELAY_MAX
            {
                events_since = None;
                self.dispatch_events(outputs);
            }
            // Use CPU time for long iterations, because the thread may have been preempted.
            let elapsed = match started.elapsed() {
                elapsed if elapsed > ITERATION_MAX => {
                    thread_cpu_time().saturating_sub(cpu_time_before)
                }
                elapsed => elapsed,
            };
            self.counters.shard_iteration.record(elapsed);
            if waiting.len() == 0 {
                return;
            }
        }
    }

    fn dispatch_requests(&self, outputs: &mut ShardOutputs) {
        // Dispatch disk I/O first, since it takes longest.
        if !outputs.ledger.is_empty() {
            self.ledgers.submit(std::mem::take(&mut outputs.ledger));
        }
        if !outputs.metadata.is_empty() {
            let inbox = Arc::clone(&self.inbox);
            let on_replies = move |replies: Vec<MetadataReply>| {
                inbox.push(replies.into_iter().map(ShardInput::Metadata));
            };
            let requests = std::mem::take(&mut outputs.metadata);
            self.metadata.submit(requests, Box::new(on_replies));
        }
        for request in outputs.offload.drain(..) {
            let inbox = Arc::clone(&self.inbox);
            let on_reply = move |reply| inbox.push([ShardInput::Offload(reply)]);
            self.offloader.submit(request, Box::new(on_reply));
        }
        for (shard, input) in outputs.cross_shard.drain(..) {
            if let Some(inbox) = self.inboxes.get(shard.index()) {
                inbox.push([input]);
            }
        }
        if let Some(remote) = &self.remote_dead_letters {
            for command in outputs.remote_dead_letters.drain(..) {
                // The receiver is gone only when the process exits.
                drop(remote.send(command));
            }
        }
        for topic in outputs.inactive.drain(..) {
            drop(self.inactive.try_send(topic));
        }
        for call in outputs.remote_calls.drain(..) {
            let call = RemoteCall::new(call, Arc::clone(&self.inbox));
            drop(self.remote_calls.send(call));
        }
        for request in outputs.replication.drain(..) {
            drop(self.replication.send(request));
        }
    }

    fn dispatch_events(&self, outputs: &mut ShardOutputs) {
        self.registry.dispatch(outputs.events.drain(..));
        for response in outputs.responses.drain(..) {
            self.shard_client.handle_response(response);
        }
    }
}

fn is_due(wake_at: Option<hulse_model::Instant>, now: Now) -> bool {
    wake_at.is_some_and(|instant| instant <= now.instant)
}
