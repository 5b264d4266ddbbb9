//! The model of a cluster's metadata store: its keys, sessions and faults.
//!
//! As in etcd, a client whose session has expired can still write persistent keys, so only a
//! condition on its lease stops it.

use super::store_history::{InterruptionKind, StoreHistory};
use crate::dice;
use bytes::Bytes;
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest, Stat, Tree};
use hulse_model::WallTime;
use hulse_sim_io::SimRng;
use hulse_sim_os::{Process, elapsed};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};
use tokio::sync::mpsc::UnboundedSender;

#[derive(Clone)]
pub struct MetadataServer {
    pub host: Ipv4Addr,
    pub session_timeout: Duration,
    /// Whether most notifications have the new value, as on etcd.
    pub sends_values: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Clone, Default)]
struct Data {
    tree: Tree,
    /// The process of each live session, and when it was last heard from.
    sessions: BTreeMap<u64, (Process, Duration)>,
}

/// What the store does wrong at the moment.
#[derive(Clone, Copy, Default)]
pub struct Faults {
    /// Of a thousand requests, this many time out. A change may still have been applied.
    pub timeouts: u64,
    /// It answers nobody, and expires no session.
    pub stalls: u32,
    /// It refuses writes.
    pub is_full: bool,
    /// The process is killed when it has made this many more changes.
    pub kill: Option<(Process, usize)>,
}

/// A process, where it gets the changed paths, and the prefixes that it watches.
type Client = (Process, UnboundedSender<String>, Arc<Mutex<Vec<String>>>);

pub(super) struct State {
    data: Data,
    /// With the time at which it was taken.
    backup: Option<(Data, Duration)>,
    history: StoreHistory,
    last_session: u64,
    /// Rises when all connections break.
    pub restarts: u64,
    pub faults: Faults,
    pub rng: SimRng,
    pub clients: Vec<Client>,
}

impl MetadataServer {
    pub(super) fn new(
        host: Ipv4Addr,
        session_timeout: Duration,
        sends_values: bool,
    ) -> MetadataServer {
        let state = State {
            data: Data::default(),
            backup: None,
            history: StoreHistory::default(),
            last_session: 0,
            restarts: 0,
            faults: Faults::default(),
            rng: dice::fork(),
            clients: Vec::new(),
        };
        MetadataServer {
            host,
            session_timeout,
            sends_values,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Nothing blocks while it is locked, so it is never found locked.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the run")
    }

    pub fn set_faults(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.state().faults);
    }

    pub fn expire_sessions(&self) {
        let mut state = self.state();
        let has_gone =
            |(process, sender, _): &mut Client| !process.is_alive() || sender.is_closed();
        for (process, ..) in Vec::from_iter(state.clients.extract_if(.., has_gone)) {
            state
                .history
                .interrupt(process, InterruptionKind::ProcessEnded);
        }
        for (session, (_, heard_at)) in state.data.sessions.clone() {
            if state.faults.stalls > 0 {
                state.touch(session);
            } else if heard_at + self.session_timeout < elapsed() {
                trace!("metadata session {session} expires");
                state.end_session(session);
            }
        }
    }

    pub fn has_session(&self, process: Process) -> bool {
        (self.state().data.sessions.values()).any(|it| it.0 == process)
    }

    pub fn keys(&self) -> Vec<(String, Bytes)> {
        let state = self.state();
        let keys = state.data.tree.iter();
        Vec::from_iter(keys.map(|(path, value, _)| (path.to_owned(), value.clone())))
    }

    pub fn version(&self, path: &str) -> Option<i64> {
        Some(self.state().data.tree.get(path).ok()??.1.version)
    }

    pub fn back_up(&self) {
        let mut state = self.state();
        state.backup = Some((state.data.clone(), elapsed()));
    }

    /// Until [`MetadataServer::delete_backup`].
    pub fn has_backup(&self) -> bool {
        self.state().backup.is_some()
    }

    /// As in etcd, the sessions in the backup go on or expire, and later ones are lost.
    pub fn roll_back(&self) {
        let mut state = self.state();
        let (backup, taken_at) = state.backup.clone().expect("there is a backup");
        state.data = backup;
        state.history.see_rollback(taken_at);
        (state.data.sessions.values_mut()).for_each(|it| it.1 = elapsed());
        state.restarts += 1;
    }

    /// The last rollback has been accepted.
    pub fn see_acceptance(&self) {
        self.state().history.see_acceptance();
    }

    /// The calling process gets these replies.
    pub(super) fn see_replies(&self, replies: &[MetadataReply]) {
        let history = &mut self.state().history;
        replies.iter().for_each(|reply| history.see_reply(reply));
    }

    /// `read` must not call the server.
    pub fn history<T>(&self, read: impl FnOnce(&StoreHistory) -> T) -> T {
        read(&self.state().history)
    }

    pub fn delete_backup(&self) {
        self.state().backup = None;
    }
}

impl State {
    pub fn new_session(&mut self) -> u64 {
        self.last_session += 1;
        let session = (Process::current(), elapsed());
        self.data.sessions.insert(self.last_session, session);
        self.last_session
    }

    /// Returns whether the session is live.
    pub fn touch(&mut self, session: u64) -> bool {
        let found = self.data.sessions.get_mut(&session);
        found.map(|it| it.1 = elapsed()).is_some()
    }

    pub fn get(&self, path: &str) -> Option<(Bytes, Stat)> {
        self.data
            .tree
            .get(path)
            .expect("the path of a change is valid")
    }

    pub fn end_session(&mut self, session: u64) {
        self.data.sessions.remove(&session);
        for path in self.data.tree.end_session(session) {
            self.announce(&path);
        }
    }

    pub fn apply(&mut self, request: &MetadataRequest, session: u64) -> MetadataReply {
        let change = match request {
            MetadataRequest::OnlyIf { change, .. } => change,
            request => request,
        };
        if let MetadataRequest::Put { path, kind, .. } = change {
            if self.faults.is_full {
                let reason = hulse_remote_metadata::FULL.to_owned();
                return request.failed(MetadataError::Io(path.clone(), reason));
            }
            if kind.is_ephemeral() && !self.data.sessions.contains_key(&session) {
                return request.failed(MetadataError::Timeout(path.clone()));
            }
        }
        let wall = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (reply, changed) =
            (self.data.tree).apply(request, session, WallTime(wall.as_millis() as u64));
        if let Some(path) = changed {
            let verb = if matches!(change, MetadataRequest::Put { .. }) {
                "writes"
            } else {
                "deletes"
            };
            trace!("[{}] {verb} {path}", Process::current().host());
            self.announce(&path);
            if let Some((process, left)) = &mut self.faults.kill
                && *process == Process::current()
            {
                *left = left.saturating_sub(1);
            }
        }
        reply
    }

    fn announce(&mut self, path: &str) {
        self.history.see_write(path.to_owned(), self.get(path));
        for (_, client, prefixes) in &self.clients {
            let prefixes = prefixes.lock().expect("a panic ends the run");
            if prefixes.iter().any(|it| path.starts_with(it)) {
                // A client that has gone is removed later.
                let _ = client.send(path.to_owned());
            }
        }
    }
}
