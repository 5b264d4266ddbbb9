//! What a library does with failed messages: it asks for them again, or moves them to the dead-letter topic.

use super::Consumer;
use crate::client::DEAD_LETTER_TOPIC;
use crate::client::entries::{self, MOVED_BY_CLIENT, property};
use crate::client::library::Library;
use crate::client::producer::publish_message;
use crate::client::receiver::{Received, message_id};
use crate::outcome;
use crate::switches::Switch;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandRedeliverUnacknowledgedMessages, MessageMetadata};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The `maxRedeliverCount` of a library's own dead-letter policy.
const REDELIVERIES_MAX: u32 = 1;

const SEND_TIMEOUT: Duration = Duration::from_secs(3);

/// A message that waits for its ack timeout, or for the delay of its negative ack.
pub struct Failed {
    pub due: Instant,
    pub message: Received,
}

impl Consumer<'_> {
    pub(super) fn redeliver_after(&mut self, message: Received, delay: Duration) {
        self.state.failed.push(Failed {
            due: Instant::now() + delay,
            message,
        });
    }

    /// Handles the failed messages that are due within one tick of the library's timer.
    pub(super) async fn handle_failed(&mut self) {
        let tick_end = Instant::now() + self.state.options.ack_timeout.unwrap_or_default() / 2;
        let due = Vec::from_iter(
            self.state
                .failed
                .extract_if(.., |failed| failed.due <= tick_end),
        );
        let mut again = Vec::new();
        for Failed { message, .. } in due {
            // Go moves a message only when it comes once more.
            let is_last_attempt = self.subscription.has_client_dead_letters
                && message.redelivery_count == REDELIVERIES_MAX
                && self.client.library != Library::Go;
            if is_last_attempt {
                self.world
                    .model(|model| model.reject(self.session(), message.delivery.place.0));
            }
            if (is_last_attempt || self.is_exhausted(&message))
                && again.is_empty()
                && self.move_dead_letter(&message).await
            {
                self.acknowledge(vec![message], None);
            } else {
                again.push(message);
            }
        }
        if !again.is_empty() {
            self.request_redelivery(&again);
        }
    }

    /// Whether the library moves a message without showing it to the application.
    pub(super) fn is_exhausted(&self, message: &Received) -> bool {
        self.subscription.has_client_dead_letters && message.redelivery_count > REDELIVERIES_MAX
    }

    /// Returns whether the copy is confirmed.
    async fn move_dead_letter(&self, message: &Received) -> bool {
        let (id, ((ledger, entry), _)) = (message.delivery.id, message.delivery.place);
        let content = self
            .world
            .model(|model| model.content(id))
            .expect("it was sent");
        let mut properties = entries::properties(id, &content);
        properties.retain(|pair| pair.key() != "REAL_SUBSCRIPTION");
        properties.extend([
            property("REAL_TOPIC", format!("persistent://{}", self.log.name())),
            property("REAL_SUBSCRIPTION", &self.subscription.name),
            property(
                "ORIGIN_MESSAGE_ID",
                format!(
                    "{ledger}:{entry}:{}",
                    self.log.partition.map_or(-1, i64::from)
                ),
            ),
            property(MOVED_BY_CLIENT, true),
        ]);
        let metadata = MessageMetadata {
            properties,
            partition_key: Some(content.key.to_string()),
            ..Default::default()
        };
        let payload = entries::payload(id, &content);
        let sent = publish_message(
            self.client,
            self.log.site,
            DEAD_LETTER_TOPIC,
            metadata,
            &payload,
        );
        let result = timeout(SEND_TIMEOUT, sent).await;
        trace!("{} moves {id}: {result:?}", self.receiver.name());
        outcome::exercised_on(self.log, Switch::ClientDeadLetters);
        matches!(result, Ok(Ok(())))
    }

    /// Asks for the messages again, which for a single consumer means everything.
    pub(super) fn request_redelivery(&mut self, messages: &[Received]) {
        let library = self.client.library;
        let mut positions = Vec::new();
        for message in messages {
            let last = message.delivery.place.0;
            self.world.model(|model| model.reject(self.session(), last));
            match library {
                Library::Cpp => positions.push(last),
                _ => positions.extend(&message.positions),
            }
        }
        trace!("{} rejects {positions:?}", self.receiver.name());
        let mut consumer_epoch = None;
        if self.subscription.kind.is_ordered() {
            if library.is_careful() {
                self.flush_acks();
            }
            self.state.acks.on_rewind();
            self.uncommitted.clear();
            if library.speaks_as_java() {
                consumer_epoch = Some(self.receiver.next_epoch());
                self.state.keep_stale(library.messages_in_hand());
            } else {
                // Without epochs, the application also gets what is on its way.
                self.state.keep_stale(usize::MAX);
                self.awaits_rewind = true;
            }
            if library != Library::Go {
                positions.clear();
            }
        } else if library.is_careful() {
            self.state
                .queue
                .retain(|message| !positions.contains(&message.delivery.place.0));
        }
        let route = &self.receiver.route;
        route.connection.send(Cmd::RedeliverUnacknowledgedMessages(
            CommandRedeliverUnacknowledgedMessages {
                consumer_id: Some(route.id),
                message_ids: positions.into_iter().map(message_id).collect(),
                consumer_epoch,
            },
        ));
    }
}
