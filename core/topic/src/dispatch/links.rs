//! What replicators and pulling edge links are told about the entries that they get.

use super::consumer::Consumer;
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context};
use hulse_chunks::{ChunkedMessage, State};
use hulse_events::replication::LINK_VERSION_SUFFIX;
use hulse_events::source_stamp::{DeliverySource, STAMP_FOR_PROPERTY, SourceStamp};
use hulse_events::{AckId, CursorProperty, Delivery, SessionEvent};
use hulse_model::Position;
use hulse_pulsar_wire::replication::with_stamp;

const REWINDS: &str = CursorProperty::LinkRewinds.key();

/// An edge link that pulls from the subscription.
enum Puller<'a> {
    /// It wants stamps for the source with this name.
    Stamped(&'a str),
    /// Version 0.2.0 takes a first chunk for a duplicate unless its message id is the highest so far.
    /// So it gets the first and the last chunk of an interleaved message under each other's ids.
    Unstamped,
}

impl Puller<'_> {
    fn of(consumer: &Consumer) -> Option<Puller<'_>> {
        if !consumer.info.client_version.ends_with(LINK_VERSION_SUFFIX) {
            return None;
        }
        let property = consumer
            .info
            .metadata
            .iter()
            .find(|(key, _)| key == STAMP_FOR_PROPERTY);
        match property {
            Some((_, source)) => Some(Puller::Stamped(source)),
            None => consumer
                .info
                .client_version
                .starts_with("Hulse")
                .then_some(Puller::Unstamped),
        }
    }
}

impl Dispatcher {
    /// Call before deliveries are sent to a consumer.
    pub(super) fn prepare_for_link(
        &mut self,
        client_key: ClientKey,
        deliveries: &mut [Delivery],
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if self.is_replicator() {
            let rewinds = self.rewinds().unwrap_or(0);
            let sources = deliveries
                .iter()
                .map(|delivery| source_of(delivery.position, rewinds, view));
            let (session, consumer_id) = client_key;
            return ctx.send_event(
                session,
                SessionEvent::DeliverySources {
                    consumer_id,
                    sources: sources.collect(),
                },
            );
        }
        match self.puller() {
            None => {}
            Some(Puller::Unstamped) => {
                for delivery in deliveries {
                    delivery.position = swap_ends(delivery.position, view);
                }
            }
            Some(Puller::Stamped(source)) => {
                let rewinds = self.rewinds().unwrap_or(0);
                for delivery in deliveries {
                    let stamp = source_of(delivery.position, rewinds, view).stamp;
                    if let Some(entry) = with_stamp(&delivery.entry, &stamp.encode(source)) {
                        delivery.entry = entry;
                    }
                }
                // From now on, seeks are counted even while the link is away.
                self.cursor.get_mut().set_property(REWINDS, Some(rewinds));
            }
        }
    }

    /// The entries that a consumer's ack stands for, if it has got them under other ids.
    pub fn translate_ack(&self, ids: &[AckId], view: &TopicView<'_>) -> Option<Vec<AckId>> {
        if view.chunks.is_none() || !matches!(self.puller(), Some(Puller::Unstamped)) {
            return None;
        }
        let mut ids = ids.to_vec();
        for id in &mut ids {
            id.position = swap_ends(id.position, view);
        }
        Some(ids)
    }

    /// Call for a seek, so that a link's receiver stores again what it has had.
    pub fn count_rewind(&mut self) {
        let rewinds = self.rewinds();
        if self.is_replicator() || rewinds.is_some() {
            self.cursor
                .get_mut()
                .set_property(REWINDS, Some(rewinds.unwrap_or(0).wrapping_add(1)));
        }
    }

    fn rewinds(&self) -> Option<i64> {
        self.cursor().properties().get(REWINDS).copied()
    }

    /// An edge link's subscription is exclusive.
    fn puller(&self) -> Option<Puller<'_>> {
        match &*self.consumers {
            [only] => Puller::of(only),
            _ => None,
        }
    }
}

fn source_of(position: Position, rewinds: i64, view: &TopicView<'_>) -> DeliverySource {
    let message = view.message(position);
    let end = message.map_or(position, ChunkedMessage::last);
    DeliverySource {
        stamp: SourceStamp {
            position: end,
            epoch: view.history.epoch_of(end.ledger, rewinds.cast_unsigned()),
        },
        is_interleaved: message.is_some_and(|message| is_interleaved(message, view)),
    }
}

/// Whether other entries lie between the chunks of a complete message.
pub(super) fn is_interleaved(message: &ChunkedMessage, view: &TopicView<'_>) -> bool {
    let follows = |pair: &[Position]| {
        pair[0].after() == pair[1]
            || view.entry_ranges.contains(pair[0])
                && view.entry_ranges.next_valid(pair[0]) == Some(pair[1])
    };
    message.state() == State::Complete && !message.chunks().windows(2).all(follows)
}

fn swap_ends(position: Position, view: &TopicView<'_>) -> Position {
    match view.message(position) {
        Some(message) if !is_interleaved(message, view) => position,
        Some(message) if position == message.first() => message.last(),
        Some(message) if position == message.last() => message.first(),
        _ => position,
    }
}
