//! Moves the messages in the state [`Wait::DeadLetter`] to their target, whether or not a consumer is
//! connected.

use super::dead_letters::DeadLetters;
use super::mode::Mode;
use super::outstanding::{Row, State, Wait};
use super::policy::RetryPolicy;
use super::redrive::Selection;
use super::{Dispatcher, TopicView};
use crate::context::Context;
use crate::{TopicEffect, TopicSettings};
use hulse_dead_letter::key_hashes;
use hulse_events::dead_letter::COPY_UUID_PREFIX;
use hulse_events::{
    DeadLetterError, DeadLetterRequest, DeadLetterResponse, LogError, LogRequest, StoredEntry,
};
use hulse_model::{AckSet, Position, TopicName};

/// Maximum number of requests in flight per subscription.
const IN_FLIGHT_MAX: usize = 64;

/// A redrive with a rate sends in this many steps a second.
const STEPS_PER_SECOND: u32 = 20;

const QUEUED: State = State::Waiting(Wait::DeadLetter);
const COPIED: State = State::Waiting(Wait::Copy);
const HELD: State = State::Waiting(Wait::NextCopy);

impl Dispatcher {
    pub(super) fn policy(&self) -> Option<&RetryPolicy> {
        self.dead_letters.as_deref().map(DeadLetters::policy)
    }

    /// Whether a message goes to the dead-letter topic instead of a consumer.
    pub(super) fn is_exhausted(&self, row: &Row) -> bool {
        let is_exhausted = |policy: &RetryPolicy| policy.is_exhausted(row.redeliveries);
        self.mode.is_shared() && self.policy().is_some_and(is_exhausted)
    }

    /// Queues a message whose copy was not stored, or gives it back if the policy has changed.
    pub(super) fn copy_again(&mut self, position: Position, settings: &TopicSettings) {
        if let Some(row) = self
            .outstanding
            .get(position)
            .filter(|row| row.state.is_leaving())
        {
            let stays = matches!(self.mode, Mode::Redrive(_)) || self.is_exhausted(&row);
            self.set_state(
                position,
                if stays { QUEUED } else { State::Ready },
                settings,
            );
        }
    }

    /// Gives the messages that were unfit for the target, and those that waited for them, another turn.
    pub(super) fn queue_unfit_again(&mut self, settings: &TopicSettings) {
        for position in self.outstanding.positions(|row| row.state == HELD) {
            self.copy_again(position, settings);
        }
    }

    /// Why the last copy failed, until one succeeds.
    pub fn copy_error(&self) -> Option<&str> {
        self.dead_letters.as_ref()?.last_error()
    }

    pub(super) fn dead_letter_topic(&self, topic: &TopicName) -> Result<TopicName, String> {
        match (&self.mode, self.policy()) {
            (Mode::Redrive(redrive), _) => Ok(redrive.addressee.topic.clone()),
            (_, Some(policy)) => policy.target(topic, &self.name),
            (_, None) => RetryPolicy::default().target(topic, &self.name),
        }
    }

    /// Gives up the copy of a chunked message, which keeps the producer to itself.
    pub fn cancel_copy(&mut self, ctx: &mut Context<'_>) {
        if let Some(dead_letters) = &mut self.dead_letters
            && let Some((copied, _)) = dead_letters.copy()
        {
            dead_letters.end_copy();
            self.copy_again(copied, &ctx.config.settings);
            ctx.effects.push(TopicEffect::CancelDeadLetters);
        }
    }

    /// Reads the next dead letters, or the next chunks of one.
    pub fn transfer(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let Some(dead_letters) = &self.dead_letters else {
            return;
        };
        if dead_letters
            .copy()
            .is_some_and(|(copied, _)| self.outstanding.state(copied) != Some(COPIED))
        {
            self.cancel_copy(ctx);
        }
        let positions = self.next_to_copy(view, ctx);
        if !positions.is_empty()
            && let Some(dead_letters) = &mut self.dead_letters
        {
            let mut sorted = positions.clone();
            sorted.sort_unstable();
            let op_id = ctx.read_for(&self.name, |op_id| LogRequest::ReadAt {
                op_id,
                positions: sorted,
            });
            dead_letters.begin_read(op_id, positions);
        }
    }

    fn next_to_copy(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> Vec<Position> {
        let Some(dead_letters) = &mut self.dead_letters else {
            return Vec::new();
        };
        let Some(in_flight) = dead_letters.in_flight() else {
            return Vec::new();
        };
        // Two reads' worth keeps the producer busy.
        let window = |row: &Row| {
            (2 * view.settings.read_bytes_max / row.bytes.max(1) as usize).clamp(2, IN_FLIGHT_MAX)
        };
        if let Some((copied, sent_to)) = dead_letters.copy() {
            let rest = view
                .message(copied)
                .map_or(&[][..], |message| message.after(sent_to));
            let room = self
                .outstanding
                .get(copied)
                .map_or(0, |row| window(&row).saturating_sub(in_flight));
            return Vec::from_iter(rest.iter().copied().take(room));
        }
        if self.is_paused && matches!(self.mode, Mode::Redrive(_)) {
            return Vec::new();
        }
        let mut chosen = Vec::new();
        let mut chunked = None;
        let mut messages = 0;
        let messages_max = match &self.mode {
            Mode::Redrive(redrive) => redrive
                .rate
                .map(|rate| rate.get().div_ceil(STEPS_PER_SECOND)),
            _ => None,
        };
        for (position, row) in self.outstanding.next_dead_letters() {
            let is_enough = messages_max.is_some_and(|max| messages >= max);
            if is_enough || in_flight + chosen.len() >= window(&row) {
                break;
            }
            // The outcome of that transaction decides which messages of the entry are moved.
            if self.cursor.is_held(position) {
                break;
            }
            if row.messages > 1 && dead_letters.wait_for_acks(position, ctx.now) {
                break;
            }
            messages = row.messages.saturating_add(messages);
            if view.message(position).is_some() {
                chunked = Some(position);
                break;
            }
            chosen.push(position);
        }
        // The chunks of a message go out together, after everything else has been confirmed.
        if let Some(copied) = chunked
            && in_flight + chosen.len() == 0
        {
            let (source, time, id) = (view.topic, ctx.now.wall.0, ctx.next_op_id());
            dead_letters.begin_copy(
                copied,
                format!("{COPY_UUID_PREFIX}{source}-{}-{time}-{id}", self.name),
            );
            self.set_state(copied, COPIED, view.settings);
            return self.next_to_copy(view, ctx);
        }
        chosen
            .iter()
            .for_each(|position| self.set_state(*position, COPIED, view.settings));
        chosen
    }

    /// Sends the entries that [`Self::transfer`] has read for `positions`.
    pub(super) fn on_dead_letters_read(
        &mut self,
        positions: Vec<Position>,
        result: Result<Vec<StoredEntry>, LogError>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let copy = self.dead_letters.as_deref().and_then(DeadLetters::copy);
        for position in positions {
            let message = copy.map_or(position, |(message, _)| message);
            if self.outstanding.state(message) != Some(COPIED) {
                continue;
            }
            let dead_letters = self.dead_letters.as_deref();
            if dead_letters.is_some_and(DeadLetters::is_restarting) && result.is_ok() {
                self.cancel_copy(ctx);
                self.copy_again(message, view.settings);
                continue;
            }
            // A skip or a restore can leave the first chunks acknowledged while the rest is still to come.
            // As in a delivery, the message is gone with their ledger, and no retry would bring it back.
            if position != message && position < view.entry_ranges.start() {
                self.cancel_copy(ctx);
                self.discard(message, view, ctx);
                continue;
            }
            let entry = entry_at(position, &result);
            let target = self.dead_letter_topic(view.topic);
            match (entry, target) {
                _ if ctx.in_flight.dead_letters_until.is_some() => {
                    self.on_copy_failed(message, DeadLetterError::Busy, view, ctx);
                }
                (Ok(entry), Ok(target)) => self.send_dead_letter(message, entry, target, view, ctx),
                // Nobody knows the keys of an entry that cannot be read, so all later ones wait.
                (Err(reason), _) | (_, Err(reason)) => {
                    self.on_copy_failed(message, DeadLetterError::Rejected(reason), view, ctx);
                }
            }
        }
    }

    /// Sends `entry`, which is `message` or one of its chunks.
    fn send_dead_letter(
        &mut self,
        message: Position,
        entry: StoredEntry,
        target: TopicName,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let position = entry.position;
        let is_last = position == message;
        let (mut remaining, mut later) = (self.cursor.remaining(position), None);
        let mut subscription = self.name.to_string();
        let mut rate = None;
        if let Mode::Redrive(redrive) = &self.mode {
            subscription.clone_from(&redrive.addressee.subscription);
            // A chunked message was selected by its last chunk, and counts there.
            if is_last {
                rate = redrive.rate;
            }
            if view.message(position).is_none() {
                match redrive.select(&entry, remaining.as_ref(), view.topic) {
                    Selection::Returned {
                        messages,
                        later: rest,
                    } => (remaining, later) = (messages, rest),
                    selection => return self.pass_in_redrive(position, &selection, view, ctx),
                }
            }
        }
        let is_redrive = self.is_redrive();
        let (Some(dead_letters), Some(row)) =
            (&mut self.dead_letters, self.outstanding.get(message))
        else {
            return;
        };
        if dead_letters.holds_back(|| key_hashes(&entry.body, remaining.as_ref())) {
            self.cancel_copy(ctx);
            return self.set_state(message, HELD, view.settings);
        }
        if let Some(rate) = rate {
            let selected = remaining
                .as_ref()
                .map(|set| set.count_within(row.batch_size));
            dead_letters.pace(selected.unwrap_or(row.messages), rate, ctx.now.instant);
        }
        let op_id = ctx.next_op_id();
        let request = DeadLetterRequest {
            op_id,
            target,
            subscription,
            is_redrive,
            initial_subscription: dead_letters.policy().initial_subscription.clone(),
            role: dead_letters.policy().role.clone(),
            remaining,
            follows: dead_letters.has_unanswered(),
            attempts: row.redeliveries,
            last_consumer: (dead_letters.failures().last_consumer(message)).map(str::to_owned),
            message_size_max: view.settings.broker_message_size_max,
            chunk: dead_letters.send(op_id, position, is_last, later),
            entry,
        };
        ctx.in_flight.dead_letters.insert(op_id, self.name.clone());
        ctx.effects
            .push(TopicEffect::DeadLetterRequest(Box::new(request)));
    }

    pub fn on_dead_letter_response(
        &mut self,
        response: DeadLetterResponse,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(dead_letters) = &mut self.dead_letters else {
            return;
        };
        let Some(sent) = dead_letters.on_response(response.op_id) else {
            return;
        };
        let position = sent.message;
        // A seek or another kind of consumer has taken the message back.
        let row = self.outstanding.get(position);
        let Some(row) = row.filter(|row| row.state == COPIED) else {
            return;
        };
        match response.result {
            Ok(_) if !sent.is_last => {}
            Ok(messages) => {
                dead_letters.on_success();
                self.totals.dead_letters += u64::from(messages);
                self.discard_all_but(position, sent.later, view, ctx);
                // A redrive looks at the rest again, and ends there unless it has been extended.
                self.copy_again(position, view.settings);
            }
            Err(error) => {
                // The next attempt must not repeat the messages of a batch that are stored.
                if !response.stored.is_empty() {
                    let mut left = AckSet::full(row.batch_size);
                    for index in &response.stored {
                        left.clear(*index);
                    }
                    self.totals.dead_letters += response.stored.len() as u64;
                    self.discard_all_but(position, Some(left), view, ctx);
                }
                self.on_copy_failed(position, error, view, ctx);
            }
        }
    }

    fn on_copy_failed(
        &mut self,
        position: Position,
        error: DeadLetterError,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        self.cancel_copy(ctx);
        self.copy_again(position, view.settings);
        let (is_redrive, now) = (self.is_redrive(), ctx.now.instant);
        let Some(dead_letters) = &mut self.dead_letters else {
            return;
        };
        let (should_report, followers) = match error {
            DeadLetterError::Busy => return dead_letters.on_busy(now),
            // A redrive keeps the order of all its messages.
            DeadLetterError::Unfit { reason, keys } if !is_redrive => {
                let should_report = dead_letters.on_unfit(reason, keys, now);
                if self.outstanding.state(position) == Some(QUEUED) {
                    self.set_state(position, HELD, view.settings);
                }
                (should_report, "later messages of its key")
            }
            DeadLetterError::Unfit { reason, .. } | DeadLetterError::Rejected(reason) => {
                (dead_letters.on_rejected(reason, now), "later messages")
            }
        };
        if should_report {
            let what = match self.mode {
                Mode::Redrive(_) => "cannot be returned to its subscription",
                _ => "reached the delivery limit but cannot be moved to the dead-letter topic",
            };
            let (name, reason) = (&self.name, self.copy_error().unwrap_or_default());
            ctx.report(format!(
                "{}: subscription '{name}': {position} {what}: {reason}; it and {followers} stay in the backlog and will be retried",
                view.topic
            ));
        }
    }
}

/// The entry that a read has found at a position, or why it has not.
fn entry_at(
    position: Position,
    result: &Result<Vec<StoredEntry>, LogError>,
) -> Result<StoredEntry, String> {
    let entries = result.as_ref().map_err(LogError::to_string)?;
    let found = entries.iter().find(|entry| entry.position == position);
    found
        .cloned()
        .ok_or_else(|| format!("entry {position} is damaged"))
}
