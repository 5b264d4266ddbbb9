//! A process's connection to the [`MetadataServer`], with the guarantees of `hulse_remote_metadata`
//! and no more: only requests that share a path keep their order, and a change whose connection
//! breaks may have been applied.

use super::metadata_server::{MetadataServer, State};
use crate::{faults, outcome};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_io::Rng;
use hulse_metadata_store::{
    Condition, MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Watcher,
    WatcherList,
};
use hulse_sim_os::{Process, elapsed, network};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{sleep, timeout};

/// The time that a request or a reply takes.
const LATENCY: Duration = Duration::from_micros(300);
const HEARTBEAT: Duration = Duration::from_millis(500);
/// `metadataStoreOperationTimeoutSeconds`.
const OPERATION_TIMEOUT: Duration = Duration::from_millis(1500);

pub struct MetadataClient {
    server: MetadataServer,
    connection: Mutex<Connection>,
    watchers: Mutex<WatcherList>,
    /// The watched prefixes.
    prefixes: Arc<Mutex<Vec<String>>>,
    wake: tokio::sync::mpsc::UnboundedSender<String>,
}

struct Batch {
    requests: Vec<MetadataRequest>,
    on_replies: OnReplies,
    submitted_at: Duration,
}

#[derive(Default)]
struct Connection {
    queue: VecDeque<Batch>,
    /// `None` once it knows that it has lost it.
    session: Option<u64>,
    is_connected: bool,
    restarts: u64,
    heard_at: Duration,
    must_restart: bool,
    is_closed: bool,
}

/// What a step has to tell the process.
#[derive(Default)]
struct Answers {
    session: Option<MetadataReply>,
    replies: Vec<(OnReplies, Vec<MetadataReply>)>,
}

impl MetadataClient {
    /// Starts a task on the caller's runtime.
    pub fn connect(server: MetadataServer) -> Arc<MetadataClient> {
        let (wake, changes) = unbounded_channel();
        let prefixes = Arc::<Mutex<_>>::default();
        let connection = {
            let mut state = server.state();
            state
                .clients
                .push((Process::current(), wake.clone(), Arc::clone(&prefixes)));
            Connection {
                session: Some(state.new_session()),
                is_connected: true,
                restarts: state.restarts,
                heard_at: elapsed(),
                ..Connection::default()
            }
        };
        let client = Arc::new(MetadataClient {
            server,
            connection: Mutex::new(connection),
            watchers: Mutex::default(),
            prefixes,
            wake,
        });
        tokio::spawn(Arc::clone(&client).run(changes));
        client
    }

    pub fn close(&self) {
        let mut connection = lock(&self.connection);
        connection.is_closed = true;
        if let Some(session) = connection.session.filter(|_| self.is_reachable()) {
            self.server.state().end_session(session);
        }
    }

    /// `changes` has the changed paths, and an empty one for each submission.
    async fn run(self: Arc<Self>, mut changes: UnboundedReceiver<String>) {
        let mut paths = Vec::new();
        while !lock(&self.connection).is_closed {
            if lock(&self.connection).queue.is_empty() || !self.is_reachable() {
                let _ = timeout(HEARTBEAT, changes.recv_many(&mut paths, usize::MAX)).await;
            }
            sleep(LATENCY).await;
            let answers = self.step();
            let kill = self.server.state().faults.kill;
            if kill == Some((Process::current(), 0)) {
                trace!("[{}] is killed after a change", Process::current().host());
                Process::current().kill();
            }
            paths.extend(std::iter::from_fn(|| changes.try_recv().ok()));
            let is_connected = lock(&self.connection).is_connected;
            let changed = paths.drain(..).filter(|it| !it.is_empty() && is_connected);
            if let Some(notification) = answers.session {
                self.server.see_replies(std::slice::from_ref(&notification));
                lock(&self.watchers).notify(&notification);
            }
            changed.for_each(|path| self.report_change(path));
            for (on_replies, replies) in answers.replies {
                self.server.see_replies(&replies);
                on_replies(replies);
            }
        }
    }

    fn report_change(&self, path: String) {
        if self.server.sends_values && self.server.state().rng.chance(9, 10) {
            let found = self.server.state().get(&path);
            lock(&self.watchers).notify_value(&path, found.as_ref());
        } else {
            lock(&self.watchers).notify(&MetadataReply::Changed { path });
        }
    }

    fn is_reachable(&self) -> bool {
        let (own, server) = (Process::current().host(), self.server.host);
        !network::is_blocked(own, server) && self.server.state().faults.stalls == 0
    }

    fn step(&self) -> Answers {
        let is_reachable = self.is_reachable();
        let (mut connection, mut state) = (lock(&self.connection), self.server.state());
        let (connection, state) = (&mut *connection, &mut *state);
        let mut answers = Answers::default();
        let has_restarted =
            std::mem::replace(&mut connection.restarts, state.restarts) != state.restarts;
        let is_live = is_reachable && connection.session.is_some_and(|it| state.touch(it));
        let is_lost = match is_reachable {
            // It may learn of the expiry only after further requests.
            true => !is_live && state.rng.chance(1, 2),
            false => connection.heard_at + self.server.session_timeout < elapsed(),
        };
        if let Some(session) = (connection.session).take_if(|_| is_lost || connection.must_restart)
        {
            if is_reachable {
                state.end_session(session);
            }
            answers.session = Some(MetadataReply::SessionLost);
            answers
                .replies
                .extend(connection.queue.drain(..).map(time_out));
            (connection.is_connected, connection.must_restart) = (false, false);
            let _ = self.wake.send(String::new());
        } else if !is_reachable || has_restarted {
            // What was in flight is a prefix of the queue, and only reads are repeated.
            let has_change = |it: &Batch| it.requests.iter().any(MetadataRequest::is_change);
            let was_connected = std::mem::take(&mut connection.is_connected);
            let in_flight = connection
                .queue
                .iter()
                .rposition(has_change)
                .filter(|_| was_connected);
            let in_flight = in_flight.map_or(0, |last| last + 1);
            let applied =
                state.rng.below(in_flight as u64 + 1) as usize * usize::from(!has_restarted);
            for request in connection
                .queue
                .iter()
                .take(applied)
                .flat_map(|it| &it.requests)
            {
                state.apply(request, connection.session.unwrap_or(0));
            }
            let is_late = |it: &&Batch| it.submitted_at + OPERATION_TIMEOUT < elapsed();
            let failed = connection
                .queue
                .iter()
                .take_while(is_late)
                .count()
                .max(in_flight);
            answers
                .replies
                .extend(connection.queue.drain(..failed).map(time_out));
        } else if !connection.is_connected {
            connection
                .session
                .get_or_insert_with(|| state.new_session());
            (connection.is_connected, connection.heard_at) = (true, elapsed());
            answers.session = Some(MetadataReply::SessionEstablished);
        } else {
            connection.heard_at = elapsed();
            let count = connection.queue.len() as u64;
            for _ in 0..count.min(1 + state.rng.below(2 * count)) {
                answers.replies.extend(connection.answer_next(state));
            }
        }
        answers
    }
}

impl Connection {
    /// Answers the first batch, or the second if it is independent.
    fn answer_next(&mut self, state: &mut State) -> Option<(OnReplies, Vec<MetadataReply>)> {
        let overtakes = state.rng.chance(1, 4)
            && (self.queue.get(1))
                .is_some_and(|it| are_independent(&self.queue[0].requests, &it.requests));
        let batch = self.queue.remove(usize::from(overtakes))?;
        let mut order = Vec::from_iter(0..batch.requests.len());
        if let [first, second, ..] = &batch.requests[..]
            && are_independent(std::slice::from_ref(first), std::slice::from_ref(second))
            && state.rng.chance(1, 4)
        {
            order.swap(0, 1);
        }
        let mut replies = Vec::from_iter(batch.requests.iter().map(timed_out));
        for at in order {
            let times_out = state.rng.chance(state.faults.timeouts, 1000);
            if times_out {
                trace!("the request for {} times out", batch.requests[at].path());
                outcome::count(faults::METADATA_TIMEOUTS);
            }
            if !times_out || state.rng.chance(2, 3) {
                let reply = state.apply(&batch.requests[at], self.session?);
                replies[at] = if times_out { continue } else { reply };
            }
        }
        Some((batch.on_replies, replies))
    }
}

fn are_independent(first: &[MetadataRequest], second: &[MetadataRequest]) -> bool {
    let shares = |path: &str| second.iter().flat_map(paths_of).any(|it| it == path);
    !first.iter().flat_map(paths_of).any(shares)
}

fn paths_of(request: &MetadataRequest) -> impl Iterator<Item = &str> {
    let conditions = match request {
        MetadataRequest::OnlyIf { conditions, .. } => &conditions[..],
        _ => &[],
    };
    let paths = conditions.iter().map(|it| match it {
        Condition::Key(path, _) | Condition::NoChildren(path) => path.as_str(),
    });
    paths.chain([request.path()])
}

fn timed_out(request: &MetadataRequest) -> MetadataReply {
    request.failed(MetadataError::Timeout(request.path().to_owned()))
}

fn time_out(batch: Batch) -> (OnReplies, Vec<MetadataReply>) {
    (
        batch.on_replies,
        batch.requests.iter().map(timed_out).collect(),
    )
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the run")
}

impl MetadataStore for MetadataClient {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        lock(&self.connection).queue.push_back(Batch {
            requests,
            on_replies,
            submitted_at: elapsed(),
        });
        // The send fails once the client is closed.
        let _ = self.wake.send(String::new());
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        lock(&self.prefixes).push(prefix.to_owned());
        lock(&self.watchers).add(prefix, watcher)
    }
}

/// A broker's one session, for Pulsar's keys and BookKeeper's.
pub struct Sessions(pub Arc<MetadataClient>);

impl MetadataSessions for Sessions {
    fn pulsar(&self) -> Arc<dyn MetadataStore> {
        self.0.clone()
    }

    fn bookkeeper(&self) -> Arc<dyn MetadataStore> {
        self.0.clone()
    }

    fn session_timeout(&self) -> Duration {
        self.0.server.session_timeout
    }

    fn restart_session(&self) {
        lock(&self.0.connection).must_restart = true;
        let _ = self.0.wake.send(String::new());
    }

    async fn close(&self) {
        self.0.close();
    }
}
