//! User-defined topic properties. They are stored in the log's metadata next to internal ones such
//! as the epoch.

use crate::context::{Caller, Context, PendingOp};
use crate::publish::fencing::EPOCH_PROPERTY;
use hulse_events::dead_letter::DEAD_LETTERS_PROPERTY;
use hulse_events::{AdminResult, ErrorCode, LogError, LogRequest};
use std::collections::BTreeMap;

/// Maximum total size. The properties are rewritten whenever the ledger list changes.
const BYTES_MAX: usize = 256 * 1024;

/// Prefix of the internal properties that the broker and the log store in the same map.
const RESERVED_PREFIX: &str = "hulse.";

/// Properties to set, or to remove (`None`).
pub(crate) type PropertyChanges = Vec<(String, Option<String>)>;

/// Whether the broker maintains this property but lists it with the user's, so that a copy of a
/// topic's properties includes it.
#[must_use]
pub fn is_broker_property(key: &str) -> bool {
    [EPOCH_PROPERTY, DEAD_LETTERS_PROPERTY].contains(&key)
}

/// Validates the names and total size of the properties of a new topic.
///
/// # Errors
/// A user-facing message if a name is reserved or the size limit is exceeded.
pub fn validate_topic_properties(changes: &[(String, Option<String>)]) -> Result<(), String> {
    validate_names(changes)?;
    validate_size(changes.iter().map(change_size).sum())
}

fn validate_names(changes: &[(String, Option<String>)]) -> Result<(), String> {
    let is_reserved = |key: &str| key == EPOCH_PROPERTY || key.starts_with(RESERVED_PREFIX);
    let reserved = changes.iter().find(|(key, _)| is_reserved(key));
    reserved.map_or(Ok(()), |(key, _)| {
        Err(format!("{key} is reserved for the broker"))
    })
}

fn validate_size(bytes: usize) -> Result<(), String> {
    match bytes > BYTES_MAX {
        true => Err(format!(
            "Topic properties must not exceed {BYTES_MAX} bytes in total"
        )),
        false => Ok(()),
    }
}

fn change_size((key, value): &(String, Option<String>)) -> usize {
    value.as_ref().map_or(0, |value| key.len() + value.len())
}

/// The properties of a topic, without the epoch.
#[derive(Debug, Default)]
pub(crate) struct TopicProperties {
    by_key: BTreeMap<String, String>,
}

impl TopicProperties {
    /// Takes the properties reported by the opened log.
    pub(crate) fn restore(stored: Vec<(String, String)>) -> TopicProperties {
        let given = stored.into_iter();
        TopicProperties {
            by_key: given.filter(|(key, _)| key != EPOCH_PROPERTY).collect(),
        }
    }

    /// The value of a property.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.by_key.get(key).map(String::as_str)
    }

    /// Sets a broker property without waiting for it to be persisted.
    pub(crate) fn set_broker_property(&mut self, key: &str, value: String, ctx: &mut Context<'_>) {
        self.by_key.insert(key.to_owned(), value.clone());
        let op_id = ctx.next_op_id();
        let changes = vec![(key.to_owned(), Some(value))];
        ctx.send_log_request(LogRequest::SetProperties { op_id, changes });
    }

    /// Responds with all properties, including the epoch.
    pub(crate) fn get_properties(&self, caller: Caller, epoch: Option<u64>, ctx: &mut Context<'_>) {
        let epoch = epoch.map(|epoch| (EPOCH_PROPERTY.to_owned(), epoch.to_string()));
        let given = self.by_key.clone().into_iter();
        let result = AdminResult::Properties {
            properties: given.chain(epoch).collect(),
            is_replicated: false,
        };
        caller.respond(Ok(result), ctx);
    }

    /// Responds once the changes are persisted.
    pub(crate) fn change_properties(
        &mut self,
        caller: Caller,
        changes: PropertyChanges,
        ctx: &mut Context<'_>,
    ) {
        let kept = self.by_key.iter();
        let kept = kept.filter(|(key, _)| !changes.iter().any(|(changed, _)| changed == *key));
        let bytes = kept.map(|(key, value)| key.len() + value.len());
        let bytes = bytes.chain(changes.iter().map(change_size)).sum();
        if let Err(text) = validate_names(&changes).and_then(|()| validate_size(bytes)) {
            return caller.reject(ErrorCode::NotAllowedError, text, ctx);
        }
        let op_id = ctx.next_op_id();
        let op = PendingOp::Properties(caller, changes.clone());
        ctx.in_flight.pending_ops.insert(op_id, op);
        ctx.send_log_request(LogRequest::SetProperties { op_id, changes });
    }

    /// Handles the result of the properties write.
    pub(crate) fn on_properties_stored(
        &mut self,
        caller: Caller,
        changes: PropertyChanges,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = result {
            let text = format!(
                "Failed to store the properties of {}: {error}",
                ctx.config.name
            );
            return caller.reject(ErrorCode::PersistenceError, text, ctx);
        }
        for (key, value) in changes {
            match value {
                Some(value) => self.by_key.insert(key, value),
                None => self.by_key.remove(&key),
            };
        }
        caller.respond(Ok(AdminResult::Done), ctx);
    }
}
