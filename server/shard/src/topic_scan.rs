//! The round through all lists of ledgers: which topics have something on disk?
//!
//! A topic that sleeps is woken when something it keeps may go, but the desk that knows when has died with the process. To
//! write it down would cost every topic that falls asleep a write, also where nothing restarts; so the lists of ledgers are
//! read once, a few at a time, and every topic that has ledgers is woken once. It knows what may go, and when it is to be
//! woken next. One without ledgers costs this one read. Meanwhile the names of one namespace's topics are in memory.
//!
//! When other policies say how long something is kept, the topics they hold for are visited again: one that had nothing to
//! wait for sleeps without an alarm.

use bytes::Bytes;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::name::url_decode;
use hulse_model::{Instant, NamespaceName, Now, ShardId, TopicName};
use hulse_topic_log::translate;
use std::time::Duration;

#[cfg(test)]
#[path = "topic_scan_tests.rs"]
mod tests;

/// The number of the round among logs, in the upper half of its tickets: higher than any of theirs ([`hulse_topic_log::LOG_NUMBER_MAX`]).
const SCAN_LOG_NUMBER: u64 = 0x7FFF_FFFE;
const _: () = assert!(SCAN_LOG_NUMBER > hulse_topic_log::LOG_NUMBER_MAX as u64);

/// Where lists of ledgers are.
const ROOT: &str = "/managed-ledgers";

/// Lists read together. Then others have the store for [`READ_BATCH_DELAY`].
const READ_BATCH_SIZE: usize = 16;

/// Names looked at together: most may belong to others. Then others have the desk for [`NAME_BATCH_DELAY`].
const NAME_BATCH_SIZE: usize = 1000;

const NAME_BATCH_DELAY: Duration = Duration::from_millis(1);

const READ_BATCH_DELAY: Duration = Duration::from_millis(100);

/// Whoever starts has better things to do first.
const START_DELAY: Duration = Duration::from_secs(1);

/// A round on its way.
#[derive(Debug)]
pub(crate) struct TopicScan {
    shard_index: (ShardId, usize),
    has_started: bool,
    /// Yet to be listed.
    directories: Vec<Directory>,
    /// Where `logs` are.
    directory: Directory,
    logs: std::vec::IntoIter<String>,
    /// Answers that are to come.
    in_flight: usize,
    /// When it goes on, if no answer is to come.
    due: Option<Instant>,
}

/// A place in the metadata store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Directory {
    path: String,
    /// Nothing else in it is looked at: the full name of a topic, without a partition.
    only: Option<String>,
}

impl Directory {
    fn whole(path: String) -> Directory {
        Directory { path, only: None }
    }
}

impl TopicScan {
    pub(crate) fn new(shard_index: (ShardId, usize)) -> TopicScan {
        TopicScan {
            shard_index,
            has_started: false,
            directories: vec![Directory::whole(ROOT.to_owned())],
            directory: Directory::default(),
            logs: Vec::new().into_iter(),
            in_flight: 0,
            due: None,
        }
    }

    /// Visits the topics of a namespace once more, or one of them with all its partitions: its full name, without a partition.
    pub(crate) fn rescan(&mut self, now: Now, namespace: &NamespaceName, only: Option<&str>) {
        let path = format!("{ROOT}/{namespace}/persistent");
        let covers = |to: &Directory| {
            to.path == ROOT || to.path == path && (to.only.is_none() || to.only.as_deref() == only)
        };
        if self.directories.iter().any(covers) {
            return;
        }
        let only = only.map(str::to_owned);
        self.directories.push(Directory { path, only });
        if self.in_flight == 0 && self.due.is_none() {
            self.due = Some(now.instant.after(READ_BATCH_DELAY));
        }
    }

    /// When it wants to go on.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Goes on if it is time to. The first call only sets the time.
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
            if topic_at(&path).is_some_and(|topic| self.includes(&topic)) {
                self.submit(requests, |op_id| MetadataRequest::Get {
                    ticket: op_id,
                    path,
                });
            }
        }
        if self.in_flight == 0 && self.logs.len() > 0 {
            self.due = Some(now.instant.after(NAME_BATCH_DELAY));
        } else if self.in_flight == 0
            && let Some(next) = self.directories.pop()
        {
            let path = next.path.clone();
            self.directory = next;
            self.submit(requests, |op_id| MetadataRequest::Children {
                ticket: op_id,
                path,
            });
        }
    }

    fn includes(&self, topic: &TopicName) -> bool {
        let only = self.directory.only.as_deref();
        ShardId::for_topic(topic, self.shard_index.1) == self.shard_index.0
            && only.is_none_or(|only| topic.base() == only)
    }

    fn submit(
        &mut self,
        requests: &mut Vec<MetadataRequest>,
        make_request: impl FnOnce(u64) -> MetadataRequest,
    ) {
        self.in_flight += 1;
        requests.push(make_request(SCAN_LOG_NUMBER << 32));
    }

    /// Whether a reply of the metadata store is for it.
    pub(crate) fn owns(reply: &MetadataReply) -> bool {
        translate::metadata_op_id(reply).is_some_and(|op_id| op_id >> 32 == SCAN_LOG_NUMBER)
    }

    /// Takes an answer: a topic that has something on disk, if it is about one. What cannot be read is passed over: whoever
    /// opens that topic hears why.
    pub(crate) fn handle_reply(&mut self, now: Now, reply: MetadataReply) -> Option<TopicName> {
        self.in_flight = self.in_flight.saturating_sub(1);
        if self.in_flight == 0 {
            self.due = Some(now.instant.after(READ_BATCH_DELAY));
        }
        match reply {
            MetadataReply::Children { path, result, .. } => {
                let names = result.unwrap_or_default();
                match path
                    .strip_prefix(ROOT)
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
            } => topic_at(&path).filter(|_| has_ledgers(&value)),
            _ => None,
        }
    }
}

fn has_ledgers(value: &Bytes) -> bool {
    LedgerList::decode(value).is_ok_and(|list| list.references_ledgers())
}

/// `/managed-ledgers/tenant/namespace/persistent/topic`.
fn topic_at(path: &str) -> Option<TopicName> {
    let mut names = path.strip_prefix(ROOT)?.split('/').skip(1);
    let (tenant, namespace, domain) = (names.next()?, names.next()?, names.next()?);
    let local = url_decode(names.next()?)?;
    TopicName::parse(&format!("{domain}://{tenant}/{namespace}/{local}")).ok()
}
