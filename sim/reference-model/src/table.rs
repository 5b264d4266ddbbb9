//! What a new consumer of a topic's name finds at the end: the partitions, and the compacted view.

use crate::{Delivery, Known, Log, MessageId, Model, Place, Subscription, SubscriptionKind};
use std::collections::{BTreeMap, BTreeSet};

impl Model {
    /// A topic's name leads to these logs. Every receipt must be from one of them.
    pub fn see_partitions(&mut self, site: usize, topic: usize, logs: &[Log]) {
        let is_hidden = |id: &MessageId| {
            let message = &self.messages[*id];
            (message.log.site, message.log.topic) == (site, topic)
                && message.confirmed_at.is_some()
                && !logs.contains(&message.log)
                && self.removal_from_topic(*id, site).is_none()
        };
        if let Some(id) = (0..self.messages.len()).find(is_hidden) {
            let log = self.messages[id].log;
            let text = format!("{log} has confirmed message {id}, but its name leads to {logs:?}");
            self.find("receipt from a hidden topic", text, None);
        }
    }

    /// Adds a reader that starts now. With unlimited retention it is owed all that its topic has had.
    pub fn add_late_reader(&mut self, log: Log) -> usize {
        let number = self.add_subscription(Subscription {
            site: log.site,
            topic: log.topic,
            name: "a new reader".to_owned(),
            kind: SubscriptionKind::Reader,
            ..Subscription::default()
        });
        self.see_subscription(number, self.now);
        number
    }

    /// That reader has got `read`.
    pub fn check_retained(&mut self, reader: usize, log: Log, read: &[Delivery]) {
        let read = BTreeSet::from_iter(read.iter().map(|it| it.id));
        let is_stored = |id: &MessageId| {
            let message = &self.messages[*id];
            message.log == log || message.places.iter().any(|it| it.0 == log)
        };
        let unread = (0..self.messages.len())
            .filter(|id| !read.contains(id))
            .filter(is_stored);
        for id in Vec::from_iter(unread) {
            let duty = self.duty(reader, id);
            if duty.is_owed() {
                self.find_for("retained message lost", reader, id, "", duty.known());
            }
        }
    }

    /// Whether a topic may have a backlog that nobody drains.
    pub fn may_keep_backlog(&self, topic: usize) -> bool {
        let is_blocked =
            |site| self.settings.topology.sites() > 1 && self.may_be_terminated(site, topic);
        (0..self.settings.topology.sites()).any(is_blocked)
    }

    /// Whether a reader that has followed the compacted view during the run, and has got `live`, has the
    /// values of a new reader, which has got `fresh`.
    pub fn has_caught_up(&self, live: &[Delivery], fresh: &[Delivery]) -> bool {
        let (live, fresh) = (self.table_of(live), self.table_of(fresh));
        let has_deleted_key = live.iter().any(|(key, value)| {
            !fresh.contains_key(key) && self.messages[value.id].content.bytes > 0
        });
        !has_deleted_key
            && fresh.iter().all(|(key, value)| {
                live.get(key)
                    .is_some_and(|own| own.place >= value.place || own.id == value.id)
            })
    }

    /// Like [`Model::check_table`], for that reader.
    pub fn check_live_table(
        &mut self,
        table: usize,
        log: Log,
        live: &[Delivery],
        fresh: &[Delivery],
    ) {
        let (mut live, fresh) = (self.table_of(live), self.table_of(fresh));
        // The new reader's check has shown that a key which it lacks may be gone.
        for (key, value) in live.extract_if(.., |key, _| !fresh.contains_key(key)) {
            let duty = self.duty(table, value.id);
            if self.messages[value.id].content.bytes > 0 && duty.is_owed() {
                self.find_for(
                    "wrong table",
                    table,
                    value.id,
                    &format!(" keeps key {key}"),
                    duty.known(),
                );
            }
        }
        self.check_table(table, log, &Vec::from_iter(live.into_values()));
    }

    /// The last delivery of each key.
    fn table_of(&self, read: &[Delivery]) -> BTreeMap<u8, Delivery> {
        BTreeMap::from_iter(
            read.iter()
                .map(|delivery| (self.messages[delivery.id].content.key, *delivery)),
        )
    }

    /// A reader of the compacted view has got `read`, in this order. The last value of each key must
    /// be that of the model's table, unless a later message is stored without a receipt.
    pub fn check_table(&mut self, table: usize, log: Log, read: &[Delivery]) {
        let key = |id: MessageId| self.messages[id].content.key;
        let found = self.table_of(read);
        let copies = self.logs.get(&log).into_iter().flat_map(|it| &it.copies);
        let owed = copies.filter_map(|(place, id)| {
            let duty = self.duty(table, *id);
            duty.is_owed()
                .then(|| (key(*id), (*place, *id, duty.known())))
        });
        let latest: BTreeMap<u8, (Place, MessageId, Option<Known>)> = owed.collect();
        for (key, (place, id, known)) in latest {
            // A tombstone whose place is unknown may be the latest.
            let may_delete = |other: usize| {
                let message = &self.messages[other];
                let is_earlier = message.places.iter().any(|it| it.0 == log && it.1 < place);
                (
                    message.log.topic,
                    message.content.key,
                    message.content.bytes,
                ) == (log.topic, key, 0)
                    && (message.log == log || message.log.site != log.site)
                    && message
                        .content
                        .transaction
                        .is_none_or(|it| self.may_commit(it))
                    && !(is_earlier && self.is_stored_once(other, log))
            };
            let is_right = match found.get(&key) {
                // A last chunk that was sent again gives a message a second place.
                Some(found) => found.place >= place || found.id == id,
                None => (0..self.messages.len()).any(may_delete),
            };
            if !is_right {
                let text = format!(
                    "key {key} is at {:?}, not {}",
                    found.get(&key),
                    self.describe(table, id)
                );
                self.find("wrong table", text, known);
            }
        }
    }
}
