//! A background scan of all ledger lists to find the topics with stored data.
//!
//! An unloaded topic is loaded when its data expires, but those deadlines are lost on restart.
//! Persisting them would cost a write per unload. Instead, the ledger lists are read once in small
//! batches, and each topic with ledgers is loaded to trim and compute its next deadline. A topic
//! without ledgers costs one read, unless inactivity can delete it or its subscriptions. The scan
//! holds one namespace's topic names in memory at a time.
//!
//! When retention policies change, the affected topics are scanned again, because those with
//! nothing to expire have no timer. In a cluster, each bundle is scanned when it is acquired.

use bytes::Bytes;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::bundle::topic_hash;
use hulse_model::metadata::{MetadataReply, MetadataRequest};
use hulse_model::paths::{self, MANAGED_LEDGERS};
use hulse_model::{Bundle, BundleRange, Instant, NamespaceName, Now, ShardId, TopicName};
use std::time::Duration;

#[cfg(test)]
mod tests;

/// The upper 32 bits of the scan's op ids, above any real log's number
/// ([`hulse_topic_log::LOG_NUMBER_MAX`]).
const SCAN_LOG_NUMBER: u64 = 0x7FFF_FFFE;
const _: () = assert!(SCAN_LOG_NUMBER > hulse_topic_log::LOG_NUMBER_MAX as u64);

/// Ledger lists read per batch, followed by [`READ_BATCH_DELAY`].
const READ_BATCH_SIZE: usize = 16;

/// Names examined per batch, followed by [`NAME_BATCH_DELAY`]. Most may belong to other shards.
const NAME_BATCH_SIZE: usize = 1000;

const NAME_BATCH_DELAY: Duration = Duration::from_millis(1);

const READ_BATCH_DELAY: Duration = Duration::from_millis(100);

/// The pause after a failed listing.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Delays the scan so that it does not compete with startup.
const START_DELAY: Duration = Duration::from_secs(1);

/// The scan's progress.
#[derive(Debug)]
pub(crate) struct TopicScan {
    shard_index: (ShardId, usize),
    has_started: bool,
    /// Yet to be listed.
    directories: Vec<Directory>,
    /// The parent of `logs`.
    directory: Directory,
    logs: std::vec::IntoIter<String>,
    /// Outstanding metadata requests.
    in_flight: usize,
    /// When to continue. `None` while requests are outstanding or when finished.
    due: Option<Instant>,
}

/// A metadata path to scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Directory {
    path: String,
    /// Restricts the scan to this topic (full name without partition suffix).
    only: Option<String>,
    /// Restricts the scan to the topics with these hashes.
    ranges: Vec<BundleRange>,
}

impl Directory {
    fn whole(path: String) -> Directory {
        Directory {
            path,
            only: None,
            ranges: vec![BundleRange::FULL],
        }
    }
}

impl TopicScan {
    pub(crate) fn new(shard_index: (ShardId, usize)) -> TopicScan {
        TopicScan {
            shard_index,
            has_started: false,
            directories: vec![Directory::whole(MANAGED_LEDGERS.to_owned())],
            directory: Directory::default(),
            logs: Vec::new().into_iter(),
            in_flight: 0,
            due: None,
        }
    }

    /// A scan with nothing to do until [`TopicScan::rescan`].
    pub(crate) fn idle(shard_index: (ShardId, usize)) -> TopicScan {
        TopicScan {
            has_started: true,
            directories: Vec::new(),
            ..TopicScan::new(shard_index)
        }
    }

    /// Stops scanning a bundle.
    pub(crate) fn cancel(&mut self, bundle: &Bundle) {
        let path = paths::logs_of(&bundle.namespace);
        let all = self.directories.iter_mut().chain([&mut self.directory]);
        for directory in all.filter(|directory| directory.path == path) {
            directory.ranges.retain(|range| *range != bundle.range);
        }
        self.directories.retain(|to| !to.ranges.is_empty());
    }

    /// Rescans `ranges` of a namespace, or `only` one topic in them (full name without partition
    /// suffix) with all its partitions.
    pub(crate) fn rescan(
        &mut self,
        now: Now,
        namespace: &NamespaceName,
        only: Option<&str>,
        ranges: &[BundleRange],
    ) {
        let path = paths::logs_of(namespace);
        let covers = |to: &Directory| {
            to.path == MANAGED_LEDGERS
                || to.path == path
                    && (to.only.is_none() || to.only.as_deref() == only)
                    && ranges.iter().all(|range| to.ranges.contains(range))
        };
        if ranges.is_empty() || self.directories.iter().any(covers) {
            return;
        }
        let (only, ranges) = (only.map(str::to_owned), ranges.to_vec());
        let mut queued = self.directories.iter_mut();
        match queued.find(|to| to.path == path) {
            // Each scan lists the namespace, so many single topics are scanned as one.
            Some(queued) => {
                queued.only.take_if(|it| Some(&*it) != only.as_ref());
                let new =
                    Vec::from_iter(ranges.into_iter().filter(|it| !queued.ranges.contains(it)));
                queued.ranges.extend(new);
            }
            None => self.directories.push(Directory { path, only, ranges }),
        }
        self.wake(now);
    }

    /// Scans all topics again.
    pub(crate) fn rescan_all(&mut self, now: Now) {
        self.directories = vec![Directory::whole(MANAGED_LEDGERS.to_owned())];
        self.wake(now);
    }

    fn wake(&mut self, now: Now) {
        if self.in_flight == 0 && self.due.is_none() {
            self.due = Some(now.instant.after(READ_BATCH_DELAY));
        }
    }

    /// When `poll` is next due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Issues the next batch if it is due. The first call only schedules the start.
    pub(crate) fn poll(&mut self, now: Now, requests: &mut Vec<MetadataRequest>) {
        if !std::mem::replace(&mut self.has_started, true) {
            self.due = Some(now.instant.after(START_DELAY));
        }
        if self.due.is_none_or(|due| due > now.instant) {
            return;
        }
        self.due = None;
        let mut examined = 0;
        while self.in_flight < READ_BATCH_SIZE
            && examined < NAME_BATCH_SIZE
            && let Some(leaf) = self.logs.next()
        {
            examined += 1;
            let path = format!("{}/{leaf}", self.directory.path);
            if paths::topic_of_log(&path).is_some_and(|topic| self.includes(&topic)) {
                self.submit(requests, |op_id| MetadataRequest::Get { op_id, path });
            }
        }
        if self.in_flight == 0 && self.logs.len() > 0 {
            self.due = Some(now.instant.after(NAME_BATCH_DELAY));
        } else if self.in_flight == 0
            && let Some(next) = self.directories.pop()
        {
            let path = next.path.clone();
            self.directory = next;
            self.submit(requests, |op_id| MetadataRequest::Children { op_id, path });
        }
    }

    fn includes(&self, topic: &TopicName) -> bool {
        let only = self.directory.only.as_deref();
        ShardId::for_topic(topic, self.shard_index.1) == self.shard_index.0
            && only.is_none_or(|only| topic.base() == only)
            && (self.directory.ranges.iter())
                .any(|range| range.contains(topic_hash(topic.as_str())))
    }

    fn submit(
        &mut self,
        requests: &mut Vec<MetadataRequest>,
        make_request: impl FnOnce(u64) -> MetadataRequest,
    ) {
        self.in_flight += 1;
        requests.push(make_request(SCAN_LOG_NUMBER << 32));
    }

    /// Whether a metadata reply belongs to the scan.
    pub(crate) fn owns(reply: &MetadataReply) -> bool {
        reply
            .op_id()
            .is_some_and(|op_id| op_id >> 32 == SCAN_LOG_NUMBER)
    }

    /// Returns the topic if the reply shows that it has ledgers, or if it or its subscriptions
    /// `may_expire`. So it does if the read has failed, because a load is repeated until it succeeds.
    pub(crate) fn handle_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        may_expire: impl Fn(&TopicName) -> bool,
    ) -> Option<TopicName> {
        self.in_flight = self.in_flight.saturating_sub(1);
        if self.in_flight == 0 {
            self.due = Some(now.instant.after(READ_BATCH_DELAY));
        }
        match reply {
            MetadataReply::Children { result: Err(_), .. } => {
                let directory = std::mem::take(&mut self.directory);
                // Without ranges, its bundles were released meanwhile.
                self.directories
                    .splice(..0, Some(directory).filter(|it| !it.ranges.is_empty()));
                self.due = Some(now.instant.after(RETRY_DELAY));
                None
            }
            MetadataReply::Children {
                path,
                result: Ok(names),
                ..
            } => {
                match path
                    .strip_prefix(MANAGED_LEDGERS)
                    .map(|below| below.matches('/').count())
                {
                    Some(3) => self.logs = names.into_iter(),
                    _ => {
                        let below = names.into_iter().map(|name| format!("{path}/{name}"));
                        self.directories.extend(below.map(Directory::whole));
                    }
                }
                None
            }
            MetadataReply::Got {
                path,
                result: Ok(Some((value, _))),
                ..
            } => {
                paths::topic_of_log(&path).filter(|topic| has_ledgers(&value) || may_expire(topic))
            }
            MetadataReply::Got {
                path,
                result: Err(_),
                ..
            } => paths::topic_of_log(&path),
            _ => None,
        }
    }
}

fn has_ledgers(value: &Bytes) -> bool {
    LedgerList::decode(value).is_ok_and(|list| list.references_ledgers())
}
