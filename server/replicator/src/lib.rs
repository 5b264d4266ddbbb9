//! Sends the entries of a shard's topics to other clusters and over the edge link, and pulls the
//! edge link's topics. It does no I/O: the driver carries out [`NetworkRequest`]s.
//!
//! Topics decide which replicators exist and keep their cursors, so nothing here is durable. After
//! any failure a replicator drops what it has and starts again from its cursor.
//!
//! Start with [`Replication`]. Each remote has a `remote::Remote` with a client pool, which its
//! `replicator::Replicator`s share. `entry` changes an entry's metadata and leaves its payload alone.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod entry;
mod interface;
mod links;
mod pull;
mod remote;
mod replicator;
mod schemas;
mod settings;

pub use interface::{LinkId, NetworkEvent, NetworkRequest, ReplicationEffect, ReplicationInput};
pub use settings::{EdgeSettings, ReplicationSettings};

use hulse_events::replication::EDGE_REMOTE;
use hulse_events::{ToTopic, TopicCommand};
use hulse_model::{Instant, Now, SessionId, ShardId, TopicName};
use remote::Remote;
use std::collections::BTreeMap;

#[cfg(test)]
mod tests;

/// The session id of the first shard's replicators. Those of connections count up from 1.
const FIRST_SESSION: u64 = 1 << 61;

/// The shard whose replicators have this session id, if any.
#[must_use]
pub fn shard_of(session: SessionId) -> Option<ShardId> {
    let index = session.0.checked_sub(FIRST_SESSION)?;
    u32::try_from(index).ok().map(ShardId)
}

/// The replicators of one shard. After any inputs, call [`Replication::flush`] until it has no
/// effects.
pub struct Replication {
    settings: ReplicationSettings,
    session: SessionId,
    remotes: BTreeMap<String, Remote>,
    last_id: u64,
}

/// What every step needs.
pub(crate) struct Context<'a> {
    now: Now,
    settings: &'a ReplicationSettings,
    session: SessionId,
    last_id: &'a mut u64,
    effects: &'a mut Vec<ReplicationEffect>,
}

impl Context<'_> {
    /// An id for a link or an attempt. None is used twice, so late responses are not mistaken.
    fn next_id(&mut self) -> u64 {
        *self.last_id += 1;
        *self.last_id
    }

    fn command(&mut self, topic: TopicName, command: TopicCommand) {
        self.effects.push(ReplicationEffect::Command(ToTopic {
            topic,
            session: self.session,
            command,
        }));
    }

    fn network(&mut self, request: NetworkRequest) {
        self.effects.push(ReplicationEffect::Network(request));
    }

    fn report(&mut self, topic: &TopicName, text: &str) {
        let text = format!("{topic}: {text}");
        let topic = topic.clone();
        self.effects.push(ReplicationEffect::Report { topic, text });
    }
}

impl Replication {
    /// The first shard also pulls the edge link's topics.
    #[must_use]
    pub fn new(settings: ReplicationSettings, shard: ShardId) -> Replication {
        let mut remotes = BTreeMap::new();
        if shard.0 == 0 && !settings.edge.pull_topics.is_empty() {
            remotes.insert(EDGE_REMOTE.to_owned(), Remote::pulling());
        }
        Replication {
            settings,
            session: SessionId(FIRST_SESSION + u64::from(shard.0)),
            remotes,
            last_id: 0,
        }
    }

    /// Handles one input and appends the resulting effects in order.
    pub fn handle(
        &mut self,
        now: Now,
        input: ReplicationInput,
        effects: &mut Vec<ReplicationEffect>,
    ) {
        let (remotes, mut ctx) = self.split(now, effects);
        let ctx = &mut ctx;
        match input {
            ReplicationInput::Request(topic, request) => {
                let remote = remotes.entry(request.remote);
                let remote = remote.or_insert_with_key(|name| Remote::new(name));
                remote.request(topic, request.options, ctx);
            }
            ReplicationInput::Event(event) => {
                if let Some(id) = interface::id_of(&event)
                    && let Some(remote) = remotes.values_mut().find(|it| it.owns(id))
                {
                    remote.handle_local_event(id, event, ctx);
                }
            }
            ReplicationInput::Network(event) => {
                if let Some(remote) = remotes.values_mut().find(|it| it.owns(event.id())) {
                    remote.handle_network_event(event, ctx);
                }
            }
        }
    }

    /// Does what is due, and emits the frames and acknowledgements that inputs have accumulated.
    pub fn flush(&mut self, now: Now, effects: &mut Vec<ReplicationEffect>) {
        let (remotes, mut ctx) = self.split(now, effects);
        remotes.retain(|_, remote| remote.flush(&mut ctx));
    }

    /// When [`Replication::flush`] is next due without an input.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.remotes
            .values()
            .filter_map(Remote::next_deadline)
            .min()
    }

    fn split<'a>(
        &'a mut self,
        now: Now,
        effects: &'a mut Vec<ReplicationEffect>,
    ) -> (&'a mut BTreeMap<String, Remote>, Context<'a>) {
        let ctx = Context {
            now,
            settings: &self.settings,
            session: self.session,
            last_id: &mut self.last_id,
            effects,
        };
        (&mut self.remotes, ctx)
    }
}
