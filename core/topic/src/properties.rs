//! Properties that people give a topic. They are kept with its log, beside the epoch, which is the broker's own.

use crate::Topic;
use crate::producers::exclusive::EPOCH_PROPERTY;
use crate::turn::{Asker, Quest, Turn};
use crate::unclaimed::DEAD_LETTERS_PROPERTY;
use hulse_events::{LogError, LogRequest, RefusalCode, TaskResult};

/// What all of them may weigh together, bytes: they are written anew with every change of the list of ledgers.
const BYTES_MAX: usize = 256 * 1024;

/// How the names begin that the broker keeps for itself: the log has marks of its own in the same place.
const OWN_NAMES: &str = "hulse.";

/// Properties to be kept, and some to be forgotten (`None`).
pub(crate) type Changes = Vec<(String, Option<String>)>;

/// Whether the broker keeps this one itself, and tells it with the others: whoever copies a topic brings it along.
#[must_use]
pub fn is_told_by_broker(key: &str) -> bool {
    [EPOCH_PROPERTY, DEAD_LETTERS_PROPERTY].contains(&key)
}

/// Why these cannot be properties of a topic that has none yet; its names are looked at, and what they weigh together.
///
/// # Errors
/// What to tell whoever gives them.
pub fn expect_properties(changes: &[(String, Option<String>)]) -> Result<(), String> {
    expect_free_names(changes)?;
    expect_light(changes.iter().map(weight_of_change).sum())
}

fn expect_free_names(changes: &[(String, Option<String>)]) -> Result<(), String> {
    let is_own = |key: &str| key == EPOCH_PROPERTY || key.starts_with(OWN_NAMES);
    let own = changes.iter().find(|(key, _)| is_own(key));
    own.map_or(Ok(()), |(key, _)| Err(format!("{key} is the broker's own")))
}

fn expect_light(bytes: usize) -> Result<(), String> {
    match bytes > BYTES_MAX {
        true => Err(format!(
            "The properties of a topic may have {BYTES_MAX} bytes together"
        )),
        false => Ok(()),
    }
}

fn weight_of_change((key, value): &(String, Option<String>)) -> usize {
    value.as_ref().map_or(0, |value| key.len() + value.len())
}

impl Topic {
    /// All of them.
    pub(crate) fn show_properties(&self, asker: Asker, turn: &mut Turn<'_>) {
        let epoch = self.producers.exclusive.epoch;
        let epoch = epoch.map(|epoch| (EPOCH_PROPERTY.to_owned(), epoch.to_string()));
        let given = self.properties.clone().into_iter();
        let result = TaskResult::Properties {
            properties: given.chain(epoch).collect(),
            is_replicated: false,
        };
        asker.end_task(Ok(result), turn);
    }

    /// Answers when they are on disk.
    pub(crate) fn change_properties(
        &mut self,
        asker: Asker,
        changes: Changes,
        turn: &mut Turn<'_>,
    ) {
        let kept = self.properties.iter();
        let kept = kept.filter(|(key, _)| !changes.iter().any(|(changed, _)| changed == *key));
        let bytes = kept.map(|(key, value)| key.len() + value.len());
        let bytes = bytes.chain(changes.iter().map(weight_of_change)).sum();
        if let Err(text) = expect_free_names(&changes).and_then(|()| expect_light(bytes)) {
            return asker.refuse(RefusalCode::NotAllowedError, text, turn);
        }
        let ticket = turn.ticket();
        let quest = Quest::Properties(asker, changes.clone());
        turn.errands.quests.insert(ticket, quest);
        turn.ask(LogRequest::SetProperties { ticket, changes });
    }

    /// They are on disk, or not.
    pub(crate) fn properties_changed(
        &mut self,
        asker: Asker,
        changes: Changes,
        result: Result<(), LogError>,
        turn: &mut Turn<'_>,
    ) {
        if let Err(error) = result {
            let text = format!("The properties of {} are not stored: {error}", self.name);
            return asker.refuse(RefusalCode::PersistenceError, text, turn);
        }
        for (key, value) in changes {
            match value {
                Some(value) => self.properties.insert(key, value),
                None => self.properties.remove(&key),
            };
        }
        asker.end_task(Ok(TaskResult::Done), turn);
    }
}
