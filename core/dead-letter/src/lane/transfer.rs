//! One request, from its arrival to its response.

use crate::budget::Budget;
use crate::contents::{key_hashes, metadata_of};
use crate::entry::memory_estimate;
use crate::{DeadLetterEffect, session_of};
use bytes::Bytes;
use hulse_events::{DeadLetterError, DeadLetterRequest, DeadLetterResponse, ToTopic, TopicCommand};
use hulse_model::{ShardId, TopicName, WallTime};

/// An entry to be published.
#[derive(Debug)]
pub(crate) struct Transfer {
    source: TopicName,
    request: DeadLetterRequest,
    /// Upper bound of the memory used.
    bytes: usize,
    schema_version: Option<i64>,
    missing_receipts: usize,
    stored_messages: u32,
    stored_indexes: Vec<u32>,
    error: Option<DeadLetterError>,
}

impl Transfer {
    pub fn new(source: TopicName, mut request: DeadLetterRequest) -> Transfer {
        // The entry must not keep its whole read buffer alive.
        request.entry.body = Bytes::copy_from_slice(&request.entry.body);
        let metadata = metadata_of(&request.entry.body).unwrap_or_default();
        // Anything but 8 bytes was not issued by this broker.
        let version = metadata.schema_version().try_into().ok();
        Transfer {
            bytes: memory_estimate(&request, &source),
            source,
            request,
            schema_version: version.map(i64::from_be_bytes),
            missing_receipts: 0,
            stored_messages: 0,
            stored_indexes: Vec::new(),
            error: None,
        }
    }

    pub fn request(&self) -> &DeadLetterRequest {
        &self.request
    }

    /// The version of its schema at the source.
    pub fn schema_version(&self) -> Option<i64> {
        self.schema_version
    }

    /// The error if `topic` cannot take this entry.
    pub fn unfit(&self, topic: &TopicName, reason: &str) -> DeadLetterError {
        DeadLetterError::Unfit {
            reason: format!("{topic}: {reason}"),
            keys: key_hashes(&self.request.entry.body, self.request.remaining.as_ref()),
        }
    }

    /// The first error counts, unless it only follows from another.
    pub fn fail(&mut self, error: DeadLetterError) {
        if matches!(self.error, None | Some(DeadLetterError::Busy)) {
            self.error = Some(error);
        }
    }

    pub fn on_published(&mut self, entries: usize) {
        self.missing_receipts = entries;
    }

    /// Call with the result for each published entry.
    pub fn on_answered(
        &mut self,
        index: Option<u32>,
        messages: u32,
        result: Result<(), DeadLetterError>,
    ) {
        self.missing_receipts -= 1;
        match result {
            Ok(()) => {
                self.stored_messages += messages;
                self.stored_indexes.extend(index);
            }
            Err(error) => self.fail(error),
        }
    }

    pub fn awaits_receipts(&self) -> bool {
        self.missing_receipts > 0
    }

    fn into_response(self) -> DeadLetterEffect {
        let (result, stored) = match self.error {
            Some(error) => (Err(error), self.stored_indexes),
            None => (Ok(self.stored_messages), Vec::new()),
        };
        let response = DeadLetterResponse {
            op_id: self.request.op_id,
            result,
            stored,
        };
        DeadLetterEffect::Response(self.source, response)
    }
}

/// Where the effects of an input go.
pub(crate) struct Output<'a> {
    pub now: WallTime,
    pub shard: ShardId,
    pub budget: &'a mut Budget,
    pub effects: &'a mut Vec<DeadLetterEffect>,
}

impl Output<'_> {
    pub fn command(&mut self, topic: &TopicName, command: TopicCommand) {
        self.effects.push(DeadLetterEffect::Command(ToTopic {
            topic: topic.clone(),
            session: session_of(self.shard),
            command,
        }));
    }

    pub fn has_room(&self, transfer: &Transfer) -> bool {
        self.budget
            .has_room(&transfer.source, &transfer.request.target, transfer.bytes)
    }

    pub fn admit(&mut self, transfer: &Transfer) {
        self.budget
            .take(&transfer.source, &transfer.request.target, transfer.bytes);
    }

    /// Answers a transfer that was not admitted.
    pub fn turn_down(&mut self, mut transfer: Transfer) {
        transfer.fail(DeadLetterError::Busy);
        self.effects.push(transfer.into_response());
    }

    /// Ends a transfer that was admitted.
    pub fn respond(&mut self, transfer: Transfer) {
        self.budget
            .release(&transfer.source, &transfer.request.target, transfer.bytes);
        self.effects.push(transfer.into_response());
    }
}
