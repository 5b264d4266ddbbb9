//! Deletes a log permanently.
//!
//! The log is closed first, so that nothing is in flight. The ledger list is then marked by
//! compare-and-set; from that point the deletion is irreversible and the next open resumes it.
//! Cursors and their ledgers are deleted first, then the data ledgers, then offloaded objects, and
//! the list's node last, so everything that still exists stays referenced.

use crate::buckets::Buckets;
use crate::context::{Caller, Context, Effect};
use crate::dropped_ledgers::{self, DroppedLedgers};
use crate::formats::compacted;
use crate::formats::cursor_node::CursorNode;
use crate::formats::ledger_list::LedgerList;
use crate::node_write::NodeWrite;
use crate::offload::{DELETE_BATCH_MAX, LedgerObjects, OffloadError, OffloadReply, OffloadRequest};
use crate::procedure::{Procedure, Stores};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreError;
use crate::store::StoreReply::{self, Ledger, Metadata, Offload};
use crate::unlisted_ledgers::UnlistedLedgers;
use bytes::Bytes;
use hulse_events::offload::OffloadEvent;
use hulse_events::{LogError, LogReply};
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{Expect, MetadataReply, MetadataRequest, Stat};
use hulse_model::{Now, TopicName, paths};
use std::ops::ControlFlow::{self, Break, Continue};
use std::task::Poll;

/// The ledger list property that marks a log as being deleted.
pub(crate) const PROPERTY: &str = "hulse.deleting";

/// How a deletion ends. After an error, the next open finds what remains.
type Outcome = Result<(), LogError>;

/// A deletion in progress.
#[derive(Debug)]
pub(crate) struct Deletion {
    /// Set if an open found an earlier owner's unfinished deletion: whether to create the log
    /// afterwards.
    reopen: Option<bool>,
    procedure: Procedure<Outcome>,
}

pub(crate) fn is_marked_deleted(list: &LedgerList) -> bool {
    list.properties.iter().any(|(key, _)| key == PROPERTY)
}

impl ManagedLedger {
    /// Closes the log, then deletes it.
    pub(crate) fn delete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open) {
            let error = LogError::Io(format!("the log of {} is not open", self.topic));
            return effects.push(Effect::Reply(LogReply::Deleted { result: Err(error) }));
        }
        self.delete_requested = true;
        self.close(now, effects);
    }

    /// Deletes a closed log, or resumes that if its list is already marked.
    pub(crate) fn start_deletion(
        &mut self,
        now: Now,
        reopen: Option<bool>,
        effects: &mut Vec<Effect>,
    ) {
        let marked_list = (!is_marked_deleted(&self.list)).then(|| {
            let mark = (PROPERTY.to_owned(), String::new());
            self.list.properties.push(mark);
            self.dropped.record_in(&mut self.list);
            self.list.encode()
        });
        let ledgers = (self.list.ledgers.iter().map(|one| one.ledger))
            .chain(Buckets::from_list(&self.list).ledgers())
            .chain(compacted::ledgers_in(&self.list))
            .chain(dropped_ledgers::listed_in(&self.list))
            .chain(self.calls.unlisted.to_vec())
            .collect();
        let objects = self.all_objects();
        let strays = if self.may_have_strays() {
            self.objects_to_list(now)
        } else {
            None
        };
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let procedure = Procedure::begin(&mut ctx, Caller::Log, |stores| {
            let deleter = Deleter {
                stores,
                topic: self.topic.clone(),
                path: self.path.clone(),
                version: self.version,
                is_clustered: self.settings.is_clustered,
                is_unopened: self.is_unopened,
            };
            deleter.run(marked_list, ledgers, objects, strays)
        });
        self.phase = Phase::Deleting(Deletion { reopen, procedure });
    }

    pub(crate) fn handle_deletion_reply(
        &mut self,
        now: Now,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Deleting(deletion) = &mut self.phase else {
            return;
        };
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let Poll::Ready(result) = deletion.procedure.handle_reply(&mut ctx, reply) else {
            return;
        };
        if result.is_ok() {
            self.calls.unlisted = UnlistedLedgers::default();
            self.dropped = DroppedLedgers::default();
        }
        let reply = match (deletion.reopen, result) {
            (Some(create), Ok(())) => return self.reopen(now, create, effects),
            (Some(_), Err(error)) => LogReply::OpenFailed { error },
            (None, result) => LogReply::Deleted { result },
        };
        self.phase = Phase::Closed;
        self.reject_late_appends(effects);
        effects.push(Effect::Reply(reply));
    }
}

struct Deleter {
    stores: Stores,
    topic: TopicName,
    /// The path and version of the list's node.
    path: String,
    version: i64,
    is_clustered: bool,
    is_unopened: bool,
}

impl Deleter {
    /// `marked_list` is written first, unless the stored list is already marked. `strays` names the store
    /// and the prefix of objects that a restored list may lack.
    async fn run(
        mut self,
        marked_list: Option<Bytes>,
        ledgers: Vec<i64>,
        objects: Vec<Vec<LedgerObjects>>,
        strays: Option<LedgerObjects>,
    ) -> Outcome {
        let stores = &self.stores;
        if let Some(list) = marked_list {
            let write = NodeWrite::new(Caller::Log, self.path.clone(), list, Some(self.version));
            let written = stores.write(write).await.map_err(|e| self.error(&e))?;
            self.version = written.map_err(LogError::Fenced)?;
        }
        for name in stores.retry(|| self.list_cursors()).await?.iter().rev() {
            if let Break(outcome) = stores.retry(|| self.delete_cursor(name)).await? {
                return outcome;
            }
        }
        for &ledger in ledgers.iter().rev() {
            stores.retry(|| self.delete_ledger(ledger)).await?;
        }
        for batch in objects.iter().rev() {
            stores.retry(|| self.delete_objects(batch)).await?;
        }
        if let Some(like) = &strays {
            let found = stores.retry(|| self.find_objects(like)).await?;
            for batch in found.chunks(DELETE_BATCH_MAX) {
                stores.retry(|| self.delete_objects(batch)).await?;
            }
        }
        let mut was_tried = false;
        let attempt = || self.delete_list(std::mem::replace(&mut was_tried, true));
        stores.retry(attempt).await?
    }

    /// Deletes a cursor's ledgers, then its node. A retry starts with the read again: the node may
    /// be gone, or changed by a delayed call.
    async fn delete_cursor(&self, name: &str) -> Result<ControlFlow<Outcome>, LogError> {
        let path = paths::cursor(&self.path, name);
        let Some((value, stat)) = self.get(&path).await? else {
            return Ok(Continue(()));
        };
        // Confirm that the cursor belongs to the marked log. Another broker may have finished the
        // deletion and created the topic again, and ledger deletes are not conditional.
        if self.is_clustered {
            let Some((list, _)) = self.get(&self.path).await? else {
                return Ok(Break(Ok(())));
            };
            if !LedgerList::decode(&list).is_ok_and(|list| is_marked_deleted(&list)) {
                return Ok(Break(Err(LogError::Fenced(self.topic.to_string()))));
            }
        }
        let ledgers = match CursorNode::decode(&value) {
            Ok(CursorNode::InLedger {
                ledger, previous, ..
            }) => previous.into_iter().chain([ledger]).collect(),
            Ok(CursorNode::Inline { previous, .. }) => previous,
            Ok(CursorNode::Removed { ledgers }) => ledgers,
            // The ledgers of an undecodable node are unknown and cannot be deleted.
            Err(_) => Vec::new(),
        };
        for ledger in ledgers.into_iter().rev() {
            self.delete_ledger(ledger).await?;
        }
        self.delete_node(path, stat.version).await.map(Continue)
    }

    /// The outcome of an earlier try is unknown, so a retry reads the node first.
    async fn delete_list(&self, is_retry: bool) -> Result<Outcome, LogError> {
        if is_retry {
            let Some((_, Stat { version, .. })) = self.get(&self.path).await? else {
                return Ok(Ok(()));
            };
            if version != self.version {
                let text = format!("{} is at version {version}", self.path);
                return Ok(Err(LogError::Fenced(text)));
            }
        }
        let path = self.path.clone();
        self.delete_node(path, self.version).await.map(Ok)
    }

    async fn delete_objects(&self, batch: &[LedgerObjects]) -> Result<(), LogError> {
        let objects = batch.to_vec();
        let request = |op_id| OffloadRequest::Delete { op_id, objects };
        let call = self.stores.call(request, |reply| match reply {
            Offload(OffloadReply::Done { result, .. }) => Some(result),
            _ => None,
        });
        call.await.or_else(|error| {
            let keys: Vec<String> = batch.iter().map(LedgerObjects::data_key).collect();
            self.leave_objects(&format!("{} and their indexes", keys.join(", ")), error)
        })
    }

    async fn find_objects(&self, like: &LedgerObjects) -> Result<Vec<LedgerObjects>, LogError> {
        let request = |op_id| OffloadRequest::Find {
            op_id,
            like: Box::new(like.clone()),
            must_be_complete: false,
        };
        let call = self.stores.call(request, |reply| match reply {
            Offload(OffloadReply::Found { result, .. }) => Some(result),
            _ => None,
        });
        let mut all = Vec::new();
        match call.await {
            Ok(found) => {
                for copy in found {
                    let mut objects = like.clone();
                    (objects.ledger, objects.copy.id) = (copy.ledger, copy.id);
                    all.push(objects);
                }
            }
            Err(error) => {
                self.leave_objects("any objects that are newer than the backup", error)?
            }
        }
        Ok(all)
    }

    /// Goes on without the object store if the deletion is forced, and that store refuses.
    fn leave_objects(&self, objects: &str, error: OffloadError) -> Result<(), LogError> {
        match error {
            // The last resort for a topic whose store will never be accessible again.
            OffloadError::Refused(reason) if self.is_unopened => {
                let text = format!("leaving {objects} behind: {reason}");
                let warning = LogReply::Offload(OffloadEvent::Warning { text });
                self.stores.with(|ctx| ctx.reply(warning));
                Ok(())
            }
            OffloadError::Refused(reason) => Err(LogError::Io(format!(
                "cannot delete the offloaded ledgers: {reason}; restore the access, or repeat the \
                 deletion with force to leave the objects behind"
            ))),
            error => Err(error.to_log_error("cannot delete the offloaded ledgers")),
        }
    }

    async fn delete_ledger(&self, ledger: i64) -> Result<(), LogError> {
        let request = |op_id| LedgerRequest::Delete { op_id, ledger };
        let call = self.stores.call(request, |reply| match reply {
            Ledger(LedgerReply::Deleted { result, .. }) => Some(result),
            _ => None,
        });
        match call.await {
            Ok(()) | Err(LedgerError::NoSuchLedger(_)) => Ok(()),
            Err(error) => Err(self.error(&error)),
        }
    }

    async fn delete_node(&self, path: String, version: i64) -> Result<(), LogError> {
        let request = |op_id| MetadataRequest::Delete {
            op_id,
            path,
            expect: Expect::Version(version),
        };
        let call = self.stores.call(request, |reply| match reply {
            Metadata(MetadataReply::Deleted { result, .. }) => Some(result),
            _ => None,
        });
        call.await.map_err(|error| self.error(&error))
    }

    async fn list_cursors(&self) -> Result<Vec<String>, LogError> {
        let path = self.path.clone();
        let request = |op_id| MetadataRequest::Children { op_id, path };
        let call = self.stores.call(request, |reply| match reply {
            Metadata(MetadataReply::Children { result, .. }) => Some(result),
            _ => None,
        });
        call.await.map_err(|error| self.error(&error))
    }

    async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, LogError> {
        (self.stores.get(path).await).map_err(|error| self.error(&error))
    }

    fn error(&self, error: &impl StoreError) -> LogError {
        error.to_log_error(self.topic.as_str())
    }
}
