//! What a session wants done.

use super::Connection;
use hulse_events::{SessionLetter, ToSession};
use hulse_session::SessionEffect;
use std::sync::Arc;

impl Connection {
    /// Does what the session said.
    pub(super) fn obey(&mut self) {
        for effect in self.effects.drain(..) {
            match effect {
                SessionEffect::SendFrame(frame) => self.outbox.push(frame),
                SessionEffect::WriteLetter(letter) => self.parcels.add(&self.house, letter),
                SessionEffect::AskDirectory(question) => {
                    // Its answer comes as a letter, like all others.
                    let (house, id) = (Arc::clone(&self.house), self.id);
                    let request = house.clerk.receive(id, question);
                    tokio::spawn(async move {
                        house.clerk.answer(&house, id, request).await;
                    });
                }
                SessionEffect::MakePartitioned {
                    request_id,
                    topic,
                    partitions,
                } => {
                    let (house, session) = (Arc::clone(&self.house), self.id);
                    tokio::spawn(async move {
                        let made = house.make_partitioned(topic, partitions).await;
                        let letter = match made {
                            Ok(partitions) => SessionLetter::TopicFound {
                                request_id,
                                partitions,
                            },
                            Err(refusal) => SessionLetter::TopicRefused {
                                request_id,
                                refusal,
                            },
                        };
                        let letter = ToSession { session, letter };
                        house.registry.hand_out(std::iter::once(letter));
                    });
                }
                SessionEffect::EndWatch { watcher_id } => {
                    self.house.clerk.watchers.end(self.id, watcher_id);
                }
                SessionEffect::WakeAt(moment) => self.wake_at = Some(moment),
                SessionEffect::PauseReading => self.reading_paused = true,
                SessionEffect::ResumeReading => self.reading_paused = false,
                SessionEffect::Close { reason } => self.closing = Some(reason),
            }
        }
    }
}
