//! Ranks the stream consumers of each subscription, by which they divide its partitions.
//!
//! They may be connected to different brokers, so in a cluster each has an ephemeral key,
//! `GROUP/TIME-BROKER-SESSION-CONSUMER`. Brokers that briefly disagree do no harm, because a consumer
//! takes its partitions with Exclusive subscriptions.

use crate::metadata::change_feed::{ChangeFeed, Changes};
use crate::registry::SessionRegistry;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession};
use hulse_metadata_store::{
    Expect, KeyKind, MetadataClient, MetadataError, MetadataReply, MetadataRequest, Watcher,
};
use hulse_model::paths::STREAM_CONSUMERS;
use hulse_model::{ConsumerId, SessionId, TopicName, WallTime};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The stream consumers of one broker of a cluster. Their keys take less than half of what its session
/// may have on ZooKeeper, which leaves room for those of its bundles.
const MEMBERS_MAX: usize = 3000;

pub(crate) struct ConsumerGroups {
    members_max: usize,
    /// Marks the keys of this process.
    mark: String,
    members: Mutex<BTreeMap<(SessionId, ConsumerId), Member>>,
    feed: Arc<ChangeFeed>,
}

/// A consumer on this broker.
struct Member {
    /// The parent of its key.
    group: String,
    key: String,
    /// What its session was last told.
    rank: Option<(usize, usize)>,
}

impl ConsumerGroups {
    /// `store` is that of a cluster.
    pub fn start(
        store: Option<MetadataClient>,
        registry: Arc<SessionRegistry>,
    ) -> Result<Arc<ConsumerGroups>, MetadataError> {
        let groups = Arc::new(ConsumerGroups {
            mark: format!("-{:016x}-", RandomState::new().hash_one(0)),
            members_max: store.as_ref().map_or(usize::MAX, |_| MEMBERS_MAX),
            members: Mutex::default(),
            feed: Arc::default(),
        });
        if let Some(store) = &store {
            store.watch(STREAM_CONSUMERS, groups.feed.clone())?;
        }
        tokio::spawn(Arc::clone(&groups).run(store, registry));
        Ok(groups)
    }

    pub fn join(
        &self,
        id: (SessionId, ConsumerId),
        topic: &TopicName,
        subscription: &str,
        now: WallTime,
    ) -> Result<(), BrokerError> {
        let hash = Sha256::digest(format!("{}/{subscription}", topic.persistence_name()));
        let hash = String::from_iter(hash.iter().take(16).map(|byte| format!("{byte:02x}")));
        let group = format!("{STREAM_CONSUMERS}/{hash}");
        let key = format!("{group}/{:013}{}{}-{}", now.0, self.mark, id.0.0, id.1);
        let rank = None;
        let mut members = self.members();
        if members.len() >= self.members_max {
            let text = format!("A broker of a cluster may have {MEMBERS_MAX} stream consumers");
            return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
        }
        members.insert(
            id,
            Member {
                group,
                key: key.clone(),
                rank,
            },
        );
        drop(members);
        self.feed.on_change(&key);
        Ok(())
    }

    /// Removes one consumer of a session, or all.
    pub fn leave(&self, session: SessionId, consumer: Option<ConsumerId>) {
        let ids = (session, consumer.unwrap_or(0))..=(session, consumer.unwrap_or(u64::MAX));
        for (_, member) in self.members().extract_if(ids, |_, _| true) {
            self.feed.on_change(&member.key);
        }
    }

    fn members(&self) -> MutexGuard<'_, BTreeMap<(SessionId, ConsumerId), Member>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self: Arc<Self>, store: Option<MetadataClient>, registry: Arc<SessionRegistry>) {
        let mut failed = Changes::default();
        // The groups in which this broker has members, or may have left keys.
        let mut joined = BTreeSet::new();
        loop {
            let (changes, _) = self.feed.next(std::mem::take(&mut failed)).await;
            let changed = BTreeSet::from_iter(
                changes
                    .paths
                    .iter()
                    .filter_map(|it| Some(it.rsplit_once('/')?.0)),
            );
            let is_changed = |group: &String| changes.reload || changed.contains(group.as_str());
            let left = joined
                .extract_if(.., is_changed)
                .map(|group| (group, BTreeSet::new()));
            let mut groups = BTreeMap::from_iter(left);
            for member in self.members().values().filter(|it| is_changed(&it.group)) {
                groups
                    .entry(member.group.clone())
                    .or_default()
                    .insert(member.key.clone());
            }
            let mut ranks = BTreeMap::new();
            for (group, mut keys) in groups {
                let others = match &store {
                    Some(store) => self.exchange_keys(store, &group, &keys).await,
                    None => Ok(Vec::new()),
                };
                joined.extend((others.is_err() || !keys.is_empty()).then(|| group.clone()));
                let Ok(others) = others else {
                    failed.paths.insert(format!("{group}/"));
                    continue;
                };
                keys.extend(others);
                let count = keys.len();
                ranks.extend(keys.into_iter().zip((0..count).map(|rank| (rank, count))));
            }
            self.announce(&ranks, &registry);
        }
    }

    /// Makes `own` this broker's keys in a group, and returns those of the other brokers.
    async fn exchange_keys(
        &self,
        store: &MetadataClient,
        group: &str,
        own: &BTreeSet<String>,
    ) -> Result<Vec<String>, MetadataError> {
        let mut others = store.descendants(group, 1).await?;
        let stored = BTreeSet::from_iter(others.extract_if(.., |key| key.contains(&self.mark)));
        let (op_id, expect) = (0, Expect::Anything);
        let writes =
            own.symmetric_difference(&stored)
                .cloned()
                .map(|path| match own.contains(&path) {
                    true => MetadataRequest::Put {
                        op_id,
                        path,
                        value: Default::default(),
                        expect,
                        kind: KeyKind::Ephemeral,
                    },
                    false => MetadataRequest::Delete {
                        op_id,
                        path,
                        expect,
                    },
                });
        if *own != stored {
            for reply in store.execute(writes.collect()).await? {
                if let MetadataReply::Put {
                    result: Err(error), ..
                }
                | MetadataReply::Deleted {
                    result: Err(error), ..
                } = reply
                {
                    return Err(error);
                }
            }
        }
        Ok(others)
    }

    fn announce(&self, ranks: &BTreeMap<String, (usize, usize)>, registry: &SessionRegistry) {
        let mut members = self.members();
        let events = members
            .iter_mut()
            .filter_map(|(&(session, consumer_id), member)| {
                let rank = *ranks.get(&member.key)?;
                let event = SessionEvent::Ranked {
                    consumer_id,
                    rank: rank.0 as u32,
                    members: rank.1 as u32,
                };
                (member.rank.replace(rank) != Some(rank)).then_some(ToSession { session, event })
            });
        let events = Vec::from_iter(events);
        drop(members);
        registry.dispatch(events.into_iter());
    }
}
