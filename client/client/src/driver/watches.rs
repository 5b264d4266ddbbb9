//! Watches the topic lists of namespaces, where the broker supports that.

use super::{DriverHandle, State};
use crate::util::lock;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandWatchTopicList, CommandWatchTopicListClose};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

/// The names that wait for a consumer. Beyond them it is only told that there are more.
const NAMES_MAX: usize = 1000;

/// By watcher id.
#[derive(Default)]
pub(super) struct Watches(BTreeMap<u64, Arc<Shared>>);

struct Shared {
    namespace: String,
    changes: Mutex<Changes>,
    changed: Notify,
}

#[derive(Default)]
pub(crate) struct Changes {
    pub created: Vec<String>,
    pub deleted: Vec<String>,
    pub is_incomplete: bool,
}

/// The watch ends when this is dropped.
pub(crate) struct TopicWatch {
    id: u64,
    driver: DriverHandle,
    shared: Arc<Shared>,
}

impl TopicWatch {
    pub fn start(driver: &DriverHandle, id: u64, namespace: String) -> TopicWatch {
        let shared = Arc::new(Shared {
            namespace,
            changes: Mutex::default(),
            changed: Notify::new(),
        });
        let watch = TopicWatch {
            id,
            driver: driver.clone(),
            shared: shared.clone(),
        };
        driver.run(move |state| {
            state.watches.0.insert(id, shared);
            state.send_watch(id);
        });
        watch
    }

    /// Cancel safe.
    pub async fn changes(&self) -> Changes {
        self.shared.changed.notified().await;
        std::mem::take(&mut lock(&self.shared.changes))
    }
}

impl Drop for TopicWatch {
    fn drop(&mut self) {
        let id = self.id;
        self.driver.run(move |state| {
            state.watches.0.remove(&id);
            let watcher_id = Some(id);
            let close = |request_id| {
                Cmd::WatchTopicListClose(CommandWatchTopicListClose {
                    request_id,
                    watcher_id,
                })
            };
            if state.pool.supports_topic_watchers() {
                state.call(None, close, |_, _| {});
            }
        });
    }
}

impl Watches {
    pub fn report(&self, id: u64, mut new: Changes) {
        let Some(watch) = self.0.get(&id) else { return };
        let changes = &mut *lock(&watch.changes);
        let count = |it: &Changes| it.created.len() + it.deleted.len();
        if count(changes) + count(&new) > NAMES_MAX {
            changes.is_incomplete = true;
        } else {
            changes.created.append(&mut new.created);
            changes.deleted.append(&mut new.deleted);
            changes.is_incomplete |= new.is_incomplete;
        }
        watch.changed.notify_one();
    }
}

impl State {
    /// Call when the connection to the service URL is new.
    pub(super) fn renew_watches(&mut self) {
        for id in Vec::from_iter(self.watches.0.keys().copied()) {
            self.send_watch(id);
        }
    }

    fn send_watch(&mut self, id: u64) {
        let watch = self.watches.0.get(&id);
        let Some(watch) = watch
            .filter(|_| self.pool.supports_topic_watchers())
            .cloned()
        else {
            return;
        };
        let request = |request_id| {
            Cmd::WatchTopicList(CommandWatchTopicList {
                request_id,
                watcher_id: Some(id),
                namespace: Some(watch.namespace.clone()),
                // Brokers limit the length of patterns, and differ in their syntax.
                topics_pattern: Some(".*".to_owned()),
                topics_hash: None,
            })
        };
        self.call(None, request, move |state, response| match response {
            // A topic may have appeared since the last list.
            Ok(_) => {
                let is_incomplete = true;
                state.watches.report(
                    id,
                    Changes {
                        is_incomplete,
                        ..Changes::default()
                    },
                );
            }
            Err(error) => tracing::debug!("new topics are found only by polling: {error}"),
        });
    }
}
