//! Moves the messages in the state [`Wait::DeadLetter`] to their target, whether or not a consumer is
//! connected.

use super::dead_letters::DeadLetters;
use super::mode::Mode;
use super::outstanding::{Row, State, Wait};
use super::policy::RetryPolicy;
use super::redrive::Redrive;
use super::{Dispatcher, TopicView};
use crate::context::Context;
use crate::{TopicEffect, TopicSettings};
use hulse_events::dead_letter::COPY_UUID_PREFIX;
use hulse_events::{
    DeadLetterError, DeadLetterRequest, DeadLetterResponse, LogError, LogRequest, StoredEntry,
};
use hulse_model::{Instant, Position, TopicName};

/// Maximum number of requests in flight per subscription.
const IN_FLIGHT_MAX: usize = 64;

const QUEUED: State = State::Waiting(Wait::DeadLetter);
const COPIED: State = State::Waiting(Wait::Copy);

impl Dispatcher {
    pub(super) fn policy(&self) -> Option<&RetryPolicy> {
        self.dead_letters.as_deref().map(DeadLetters::policy)
    }

    /// Whether a message goes to the dead-letter topic instead of a consumer.
    pub(super) fn is_exhausted(&self, position: Position, row: &Row) -> bool {
        let is_over_limit = self
            .policy()
            .is_some_and(|policy| policy.is_exhausted(row.redeliveries));
        is_over_limit && self.mode.is_shared() && !self.cursor.is_held(position)
    }

    /// Whether a policy depends on redelivery counts, which would be lost if the topic were
    /// unloaded before the next consumer connects.
    pub fn has_redelivery_counts(&self) -> bool {
        self.policy().is_some_and(|policy| !policy.is_empty())
            && self.outstanding.iter().any(|(_, row)| row.redeliveries > 0)
    }

    /// Applies changed subscription properties. All backoffs end, and dead letters are judged again.
    pub fn reload_retry_policy(&mut self, settings: &TopicSettings) {
        let policy = RetryPolicy::from_cursor(self.cursor.get());
        let dead_letters = self.dead_letters.get_or_insert_default();
        if dead_letters.set_policy(policy)
            && let Some((copied, _)) = dead_letters.copy()
        {
            self.set_state(copied, QUEUED, settings);
        }
        self.end_backoffs(Instant(u64::MAX), settings);
        for position in self.outstanding.positions(|row| row.state == QUEUED) {
            self.copy_again(position, settings);
        }
    }

    /// Queues a message whose copy was not stored, or gives it back if the policy has changed.
    fn copy_again(&mut self, position: Position, settings: &TopicSettings) {
        if let Some(row) = self
            .outstanding
            .get(position)
            .filter(|row| [QUEUED, COPIED].contains(&row.state))
        {
            let stays = matches!(self.mode, Mode::Redrive(_)) || self.is_exhausted(position, &row);
            self.set_state(
                position,
                if stays { QUEUED } else { State::Ready },
                settings,
            );
        }
    }

    /// Starts or extends the return of the dead letters in this cursor's topic. A new one counts from 0.
    pub fn redrive(&mut self, redrive: Redrive, role: Option<String>, settings: &TopicSettings) {
        redrive.store(role, self.cursor.get_mut());
        if matches!(&self.mode, Mode::Redrive(old) if self.cursor().mark_delete() >= old.until) {
            self.totals.dead_letters = 0;
        }
        self.mode = Mode::Redrive(Box::new(redrive));
        self.reload_retry_policy(settings);
    }

    pub fn is_redrive(&self) -> bool {
        matches!(self.mode, Mode::Redrive(_))
    }

    /// Why the last copy failed, until one succeeds.
    pub fn copy_error(&self) -> Option<&str> {
        self.dead_letters.as_ref()?.last_error()
    }

    pub(super) fn dead_letter_topic(&self, topic: &TopicName) -> Result<TopicName, String> {
        match (&self.mode, self.policy()) {
            (Mode::Redrive(redrive), _) => Ok(redrive.topic.clone()),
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
        let mut chosen = Vec::new();
        // A redrive keeps the order, even if a message is refused.
        let after = if matches!(self.mode, Mode::Redrive(_)) {
            Position::EARLIEST
        } else {
            dead_letters.last_taken()
        };
        let mut chunked = None;
        for (position, row) in self.outstanding.dead_letters(after) {
            if in_flight + chosen.len() >= window(&row) {
                break;
            }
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
            let copied = copy.map_or(position, |(message, _)| message);
            let entry = result
                .as_ref()
                .map_err(ToString::to_string)
                .and_then(|entries| {
                    let found = entries.iter().find(|entry| entry.position == position);
                    found
                        .cloned()
                        .ok_or_else(|| format!("entry {position} is damaged"))
                });
            match entry.and_then(|entry| Ok((entry, self.dead_letter_topic(view.topic)?))) {
                _ if self.outstanding.state(copied) != Some(COPIED) => {}
                Ok(_) if ctx.in_flight.dead_letters_until.is_some() => {
                    self.on_copy_failed(copied, None, view, ctx)
                }
                Ok((entry, target)) => {
                    self.send_dead_letter(entry, target, copy.is_some(), view, ctx)
                }
                Err(reason) => {
                    self.cancel_copy(ctx);
                    self.on_copy_failed(copied, Some(reason), view, ctx);
                }
            }
        }
    }

    fn send_dead_letter(
        &mut self,
        entry: StoredEntry,
        target: TopicName,
        is_chunk: bool,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(dead_letters) = &mut self.dead_letters else {
            return;
        };
        let (op_id, position) = (ctx.next_op_id(), entry.position);
        let is_last = !is_chunk
            || view
                .message(position)
                .is_none_or(|message| message.last() == position);
        let (subscription, is_redrive) = match &self.mode {
            Mode::Redrive(redrive) => (redrive.subscription.clone(), true),
            _ => (self.name.to_string(), false),
        };
        ctx.in_flight.dead_letters.insert(op_id, self.name.clone());
        ctx.effects.push(TopicEffect::DeadLetterRequest(Box::new(
            DeadLetterRequest {
                op_id,
                target,
                subscription,
                is_redrive,
                initial_subscription: dead_letters.policy().initial_subscription.clone(),
                role: dead_letters.policy().role.clone(),
                remaining: self.cursor.remaining(position),
                chunk: dead_letters.send(op_id, position, is_last),
                entry,
            },
        )));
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
        // A seek or another kind of consumer has taken the message back.
        let sent = dead_letters.on_response(response.op_id);
        let Some((position, is_last)) =
            sent.filter(|(position, _)| self.outstanding.state(*position) == Some(COPIED))
        else {
            return;
        };
        match response.result {
            Ok(_) if !is_last => {}
            Ok(messages) => {
                dead_letters.on_success();
                self.totals.dead_letters += u64::from(messages);
                self.discard(position, view, ctx);
            }
            Err(DeadLetterError::Busy) => self.on_copy_failed(position, None, view, ctx),
            Err(DeadLetterError::Rejected(reason)) => {
                self.on_copy_failed(position, Some(reason), view, ctx)
            }
        }
    }

    fn on_copy_failed(
        &mut self,
        position: Position,
        reason: Option<String>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        self.copy_again(position, view.settings);
        if let Some(dead_letters) = &mut self.dead_letters
            && dead_letters.on_failure(reason, ctx.now.instant)
        {
            let what = match self.mode {
                Mode::Redrive(_) => "cannot be returned to its subscription",
                _ => "reached the delivery limit but cannot be moved to the dead-letter topic",
            };
            let (name, reason) = (&self.name, self.copy_error().unwrap_or_default());
            ctx.report(format!(
                "{}: subscription '{name}': {position} {what}: {reason}; it and later messages stay in the backlog and will be retried",
                view.topic
            ));
        }
    }

    /// Exclusive and Failover consumers redeliver everything at once, and their deliveries are not
    /// counted.
    pub fn inactive_policy_warning(&self) -> Option<String> {
        self.policy().filter(|policy| {
            !policy.is_empty() && self.is_single_active() && !self.consumers.is_empty()
        })?;
        Some(format!(
            "the properties hulse.dead-letter.* and hulse.redelivery.* have no effect while the \
             consumers are {}: deliveries are counted only for Shared and Key_Shared",
            self.kind()?.name()
        ))
    }

    /// Reports the warning once per policy.
    pub fn report_inactive_policy(&mut self, ctx: &mut Context<'_>) {
        if let Some(text) = self.inactive_policy_warning()
            && let Some(dead_letters) = &mut self.dead_letters
            && dead_letters.should_warn()
        {
            ctx.report(format!(
                "{}: subscription '{}': {text}",
                ctx.config.name, self.name
            ));
        }
    }
}
