//! Properties that people give a topic. They are kept with its log, beside the epoch, which is the broker's own.

use crate::Topic;
use crate::context::{Caller, Context, PendingOp};
use crate::dead_letter_retention::DEAD_LETTERS_PROPERTY;
use crate::producers::exclusive::EPOCH_PROPERTY;
use hulse_events::{AdminResult, ErrorCode, LogError, LogRequest};

/// What all of them may weigh together, bytes: they are written anew with every change of the list of ledgers.
const BYTES_MAX: usize = 256 * 1024;

/// How the names begin that the broker keeps for itself: the log has marks of its own in the same place.
const RESERVED_PREFIX: &str = "hulse.";

/// Properties to be kept, and some to be forgotten (`None`).
pub(crate) type PropertyChanges = Vec<(String, Option<String>)>;

/// Whether the broker keeps this one itself, and tells it with the others: whoever copies a topic brings it along.
#[must_use]
pub fn is_broker_property(key: &str) -> bool {
    [EPOCH_PROPERTY, DEAD_LETTERS_PROPERTY].contains(&key)
}

/// Why these cannot be properties of a topic that has none yet; its names are looked at, and what they weigh together.
///
/// # Errors
/// What to tell whoever gives them.
pub fn validate_topic_properties(changes: &[(String, Option<String>)]) -> Result<(), String> {
    validate_names(changes)?;
    validate_size(changes.iter().map(change_size).sum())
}

fn validate_names(changes: &[(String, Option<String>)]) -> Result<(), String> {
    let is_reserved = |key: &str| key == EPOCH_PROPERTY || key.starts_with(RESERVED_PREFIX);
    let reserved = changes.iter().find(|(key, _)| is_reserved(key));
    reserved.map_or(Ok(()), |(key, _)| Err(format!("{key} is the broker's own")))
}

fn validate_size(bytes: usize) -> Result<(), String> {
    match bytes > BYTES_MAX {
        true => Err(format!(
            "The properties of a topic may have {BYTES_MAX} bytes together"
        )),
        false => Ok(()),
    }
}

fn change_size((key, value): &(String, Option<String>)) -> usize {
    value.as_ref().map_or(0, |value| key.len() + value.len())
}

impl Topic {
    /// All of them.
    pub(crate) fn get_properties(&self, caller: Caller, ctx: &mut Context<'_>) {
        let epoch = self.producers.exclusive.epoch;
        let epoch = epoch.map(|epoch| (EPOCH_PROPERTY.to_owned(), epoch.to_string()));
        let given = self.properties.clone().into_iter();
        let result = AdminResult::Properties {
            properties: given.chain(epoch).collect(),
            is_replicated: false,
        };
        caller.respond(Ok(result), ctx);
    }

    /// Answers when they are on disk.
    pub(crate) fn change_properties(
        &mut self,
        caller: Caller,
        changes: PropertyChanges,
        ctx: &mut Context<'_>,
    ) {
        let kept = self.properties.iter();
        let kept = kept.filter(|(key, _)| !changes.iter().any(|(changed, _)| changed == *key));
        let bytes = kept.map(|(key, value)| key.len() + value.len());
        let bytes = bytes.chain(changes.iter().map(change_size)).sum();
        if let Err(text) = validate_names(&changes).and_then(|()| validate_size(bytes)) {
            return caller.reject(ErrorCode::NotAllowedError, text, ctx);
        }
        let op_id = ctx.next_op_id();
        let op = PendingOp::Properties(caller, changes.clone());
        ctx.shared.pending_ops.insert(op_id, op);
        ctx.send_log_request(LogRequest::SetProperties { op_id, changes });
    }

    /// They are on disk, or not.
    pub(crate) fn on_properties_stored(
        &mut self,
        caller: Caller,
        changes: PropertyChanges,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = result {
            let text = format!("The properties of {} are not stored: {error}", self.name);
            return caller.reject(ErrorCode::PersistenceError, text, ctx);
        }
        for (key, value) in changes {
            match value {
                Some(value) => self.properties.insert(key, value),
                None => self.properties.remove(&key),
            };
        }
        caller.respond(Ok(AdminResult::Done), ctx);
    }
}
