//! Hulse keeps the messages of a dead-letter topic without a subscription, and Pulsar deletes them. So a
//! hand-back gives such a topic a subscription, and a takeover removes that again.

use crate::context::Pass;
use crate::log::Log;
use crate::report::FindingKind;
use hulse_cursor::Cursor;
use hulse_events::CursorRole;
use hulse_events::dead_letter::{DEAD_LETTERS_PROPERTY, is_dead_letter_or_retry_topic};
use hulse_model::{Position, TopicName};
use hulse_topic::TopicSettings;
use std::time::Duration;

const SUBSCRIPTION: &str = "hulse-kept-dead-letters";

/// A cursor before the messages that Hulse keeps for the topic's first subscription, if it does.
pub(crate) fn kept(topic: &TopicName, log: &Log, settings: &TopicSettings) -> Option<Cursor> {
    let mut properties = log.list.properties.iter();
    let mark = properties.find(|(key, _)| key == DEAD_LETTERS_PROPERTY);
    let is_dead_letter_topic = mark.is_some() || is_dead_letter_or_retry_topic(topic);
    let is_off = settings.dead_letter_retention == Some(Duration::ZERO);
    if !is_dead_letter_topic || is_off || subscriptions(log).next().is_some() {
        return None;
    }
    let ranges = log.ranges();
    let released_to = mark.and_then(|(_, value)| {
        let (ledger, entry) = value.split_once(':')?;
        Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
    });
    let mut cursor = Cursor::at(
        ranges
            .start()
            .max(released_to.unwrap_or(Position::EARLIEST)),
    );
    cursor.clamp(&ranges);
    (cursor.backlog(&ranges) > 0).then_some(cursor)
}

pub(crate) fn add_subscription(
    pass: &Pass<'_>,
    topic: &TopicName,
    log: &mut Log,
    settings: &TopicSettings,
) {
    if let Some(cursor) = kept(topic, log, settings) {
        let text = format!(
            "it gets the subscription {SUBSCRIPTION}, without which Pulsar would delete its dead letters; read them from there, and then delete it"
        );
        pass.note(FindingKind::Warning, topic, text);
        log.cursors.insert(SUBSCRIPTION.to_owned(), cursor);
    }
}

/// Leaves the subscription if there are others, or if its position alone does not say what it has left.
pub(crate) fn remove_subscription(log: &mut Log, settings: &TopicSettings) {
    let is_off = settings.dead_letter_retention == Some(Duration::ZERO);
    let Some(cursor) = log.cursors.get(SUBSCRIPTION) else {
        return;
    };
    let position = cursor.mark_delete();
    if is_off || subscriptions(log).count() > 1 || cursor.has_acks_after(position) {
        return;
    }
    log.cursors.remove(SUBSCRIPTION);
    let properties = &mut log.list.properties;
    properties.retain(|(key, _)| key != DEAD_LETTERS_PROPERTY);
    properties.push((DEAD_LETTERS_PROPERTY.to_owned(), position.to_string()));
}

fn subscriptions(log: &Log) -> impl Iterator<Item = &String> {
    let names = log.cursors.keys();
    names.filter(|name| CursorRole::of(name) == CursorRole::User)
}
