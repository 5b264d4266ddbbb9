//! Answers requests from the versions that a history has read.

use super::{BYTES_MAX, PendingRequest, SchemaHistory, VERSIONS_MAX};
use crate::evolution::{Decision, Evaluation, TURN_WORK_MAX, Version};
use crate::formats::StoredSchema;
use crate::validation::validate_new_version;
use hulse_events::{BrokerError, ErrorCode, SchemaData, SchemaRequest, VersionedSchema};

/// Why a request cannot be answered from memory.
pub(super) enum Need {
    NewRead,
    Change,
}

impl SchemaHistory {
    /// Answers queued requests in order, and returns what the first of the others needs. After a turn's worth of
    /// work that is a new read, which lets the shard do other work.
    pub(super) fn answer_queue(&mut self) -> Option<Need> {
        let mut work = 0;
        while let Some(mut pending) = self.queue().pop_front() {
            let need = if pending.needs_new_read || work > TURN_WORK_MAX {
                Some(Need::NewRead)
            } else {
                self.answer(&mut pending, &mut work)
            };
            if need.is_some() {
                self.queue().push_front(pending);
                return need;
            }
        }
        None
    }

    /// Responds to a request, or returns what it needs first.
    fn answer(&self, pending: &mut PendingRequest, work: &mut usize) -> Option<Need> {
        let is_full = self.locator.locations.len() >= VERSIONS_MAX;
        let result = match &pending.request {
            SchemaRequest::Get { version } => Ok(self.get(*version)),
            SchemaRequest::All => {
                let all = self
                    .live()
                    .filter_map(|(version, stored)| stored.to_versioned(version));
                self.stores
                    .with(|ctx| ctx.respond_all(pending, all.collect()));
                return None;
            }
            SchemaRequest::Delete { force: false } if is_full => Err(self.too_many_versions()),
            SchemaRequest::Delete { .. } | SchemaRequest::Purge { .. } => {
                return Some(Need::Change);
            }
            SchemaRequest::Check {
                schema,
                purpose,
                strategy,
            } => {
                let live = self
                    .live()
                    .filter_map(|(version, stored)| Some((version, stored.schema.as_ref()?)));
                let versions: Vec<Version<'_>> = live.collect();
                let mut evaluation = Evaluation {
                    schema_id: &self.id,
                    versions: &versions,
                    schema,
                    strategy: strategy.unwrap_or_default(),
                    progress: &mut pending.progress,
                    work,
                    is_compatible: None,
                };
                let decision = evaluation.decide(*purpose);
                if decision != Decision::Unfinished
                    && let Some(is_compatible) = evaluation.is_compatible
                {
                    self.stores
                        .with(|ctx| ctx.count_verdict(&pending.namespace, is_compatible));
                }
                // For the search for identical bytes.
                *work += versions.len() * (1 + schema.data.len() / 1024);
                match decision {
                    Decision::Found(version) => Ok(self.get(Some(version))),
                    Decision::Accept => Ok(None),
                    Decision::Reject(text) => {
                        Err(BrokerError::new(ErrorCode::IncompatibleSchema, text))
                    }
                    Decision::Unfinished => return Some(Need::NewRead),
                    Decision::Register => match self.check_new_version(schema) {
                        Ok(()) => {
                            pending.is_write = true;
                            return Some(Need::Change);
                        }
                        Err(error) => {
                            *work += schema.data.len();
                            Err(error)
                        }
                    },
                }
            }
        };
        self.stores.with(|ctx| ctx.respond(pending, result));
        None
    }

    fn too_many_versions(&self) -> BrokerError {
        let text = format!(
            "{} has {VERSIONS_MAX} schema versions, including deleted ones; delete its schemas with force",
            self.id
        );
        BrokerError::new(ErrorCode::NotAllowedError, text)
    }

    /// The versions after the last deletion, oldest first.
    fn live(&self) -> impl DoubleEndedIterator<Item = (i64, &StoredSchema)> {
        let deleted = self
            .stored
            .iter()
            .rposition(|stored| stored.schema.is_none());
        let versions = self
            .locator
            .locations
            .iter()
            .map(|location| location.version);
        versions
            .zip(&self.stored)
            .skip(deleted.map_or(0, |at| at + 1))
    }

    fn get(&self, version: Option<i64>) -> Option<VersionedSchema> {
        let mut live = self.live();
        let (version, stored) = match version {
            None => live.next_back()?,
            Some(version) => live.find(|(of, _)| *of == version)?,
        };
        stored.to_versioned(version)
    }

    fn check_new_version(&self, schema: &SchemaData) -> Result<(), BrokerError> {
        if self.locator.locations.len() >= VERSIONS_MAX {
            return Err(self.too_many_versions());
        }
        let stored = self
            .stored
            .iter()
            .filter_map(|stored| stored.schema.as_ref());
        if stored.chain([schema]).map(SchemaData::bytes).sum::<u64>() > BYTES_MAX {
            let text = format!(
                "the schema versions of {} would have more than {BYTES_MAX} bytes, including deleted \
                 ones; delete its schemas with force",
                self.id
            );
            return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
        }
        validate_new_version(schema)
            .map_err(|error| BrokerError::new(ErrorCode::IncompatibleSchema, error.to_string()))
    }
}
