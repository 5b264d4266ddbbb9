//! The courier beside the desk: its letters go to topics of any shard, and topics answer it like a session.

use crate::{Shard, ShardInput, ShardOutputs, Work};
use hulse_dead_letter::{CourierEffect, CourierInput, shard_of};
use hulse_events::ToSession;
use hulse_model::{Now, ShardId};
use hulse_topic_manager::DeskInput;
use std::collections::VecDeque;

impl Shard {
    pub(crate) fn on_errand(&mut self, now: Now, input: CourierInput, outputs: &mut ShardOutputs) {
        let mut effects = Vec::new();
        self.courier.handle(now, input, &mut effects);
        for effect in effects {
            match effect {
                CourierEffect::Answer(topic, answer) => {
                    let answer = DeskInput::Forwarded { topic, answer };
                    self.work.push_back(Work::Desk(answer));
                }
                CourierEffect::Letter(letter) => {
                    let (own, shards) = self.place;
                    let to = ShardId::of(&letter.topic, shards);
                    match to == own {
                        true => self.letter_came(now, letter, outputs),
                        false => outputs.between.push((to, ShardInput::Letter(letter))),
                    }
                }
            }
        }
    }
}

/// A letter to a session leaves the shard, unless it is for its own courier.
pub(crate) fn post(
    (own, _): (ShardId, usize),
    letter: ToSession,
    work: &mut VecDeque<Work>,
    outputs: &mut ShardOutputs,
) {
    match shard_of(letter.session) {
        None => outputs.letters.push(letter),
        Some(shard) if shard == own => {
            let letter = CourierInput::LetterCame(letter.letter);
            work.push_back(Work::Courier(letter));
        }
        Some(shard) => {
            let letter = ShardInput::ToCourier(letter.letter);
            outputs.between.push((shard, letter));
        }
    }
}
