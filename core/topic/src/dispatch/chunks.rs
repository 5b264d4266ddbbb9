//! Sends the rest of the chunked messages that consumers have begun, and skips those without an end.

use super::delivery::Outbox;
use super::mode::Mode;
use super::outstanding::{Begun, Row, State};
use super::permits::PermitCost;
use super::reader::Source;
use super::{Dispatcher, TopicView};
use crate::context::Context;
use hulse_chunks::{Chunk, ChunkedMessage, State as Chunks};
use hulse_model::Position;

impl Dispatcher {
    /// Whether a message would overtake one that this consumer has begun, where order matters.
    pub(super) fn owes_chunk_before(
        &self,
        at: usize,
        position: Position,
        view: &TopicView<'_>,
    ) -> bool {
        let (client_key, passed) = (
            self.consumers.get(at).map(|it| it.client_key),
            self.reader.offered_to(),
        );
        let mut owed = self
            .owed_chunks(view)
            .filter(|(begun, _)| Some(begun.consumer) == client_key);
        !matches!(self.mode, Mode::Shared(_))
            && owed.any(|(_, rest)| rest[0] < position && rest[0] <= passed)
    }

    /// The begun messages that have more chunks in the log, with those.
    pub(super) fn owed_chunks<'a>(
        &self,
        view: &TopicView<'a>,
    ) -> impl Iterator<Item = (Begun, &'a [Position])> {
        let all = self
            .outstanding
            .begun()
            .filter_map(|(sent, begun)| Some((begun, view.message(sent)?.after(sent))));
        all.filter(|(_, rest)| !rest.is_empty())
    }

    /// Sends a later chunk to the consumer that has the one before. Any other follows its message's
    /// first chunk: it is read again when that is delivered, and acknowledged if that is.
    pub(super) fn dispatch_chunk(
        &mut self,
        source: Source,
        (position, message): (Position, &ChunkedMessage),
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        // The delayed index gives each chunk a row.
        if source == Source::Replayed && self.outstanding.state(position) == Some(State::Ready) {
            self.set_row(position, None, view.settings);
        }
        let previous = message.before(position).unwrap_or(position);
        if message.state() == Chunks::Abandoned || self.cursor.is_acked(previous, view) {
            self.discard(position, view, ctx);
            return self.reader.pop(source).is_some();
        }
        let begun = self.outstanding.begun_at(previous);
        let at = begun.and_then(|begun| self.consumers.index_of(begun.consumer));
        let Some((begun, at)) = begun.zip(at.filter(|at| self.consumers[*at].can_continue()))
        else {
            let must_wait = begun.is_some() && source == Source::New && !self.mode.is_shared();
            return !must_wait && self.reader.pop(source).is_some();
        };
        let Some(entry) = self.reader.pop(source) else {
            return false;
        };
        let (row, is_last) = (self.outstanding.get(begun.first), position == message.end());
        let chunk_id = Chunk::of(&entry.body).map_or(0, |it| it.id());
        // A resent chunk is stored again if the index lacks it. Some clients would drop the message.
        if chunk_id <= begun.chunk_id && !is_last {
            self.outstanding.set_begun(previous, None);
            self.outstanding.set_begun(position, Some(begun));
            return true;
        }
        let bytes = u32::try_from(entry.body.len()).unwrap_or(u32::MAX);
        let cost = PermitCost {
            is_chunk: true,
            ..PermitCost::ONE
        };
        self.emit(
            at,
            entry,
            cost,
            row.map_or(0, |row| row.redeliveries),
            ctx,
            outbox,
        );
        if let Some(row) = row.filter(|row| row.holder().is_some()) {
            let (messages, was_sent_whole) = (row.messages + 1, row.was_sent_whole || is_last);
            self.set_row(
                begun.first,
                Some(Row {
                    messages,
                    was_sent_whole,
                    ..row
                }),
                view.settings,
            );
        }
        self.outstanding.set_begun(previous, None);
        self.finishing
            .iter_mut()
            .for_each(|it| it.on_chunk_sent(ctx.now.instant));
        let begun = Begun {
            chunk_id,
            bytes,
            sent_at: ctx.now.instant,
            ..begun
        };
        self.outstanding
            .set_begun(position, (!is_last).then_some(begun));
        true
    }

    /// Acknowledges the fragments that a consumer or the dead-letter topic waits for. The index does not
    /// know whether their rest is in the log, so this subscription must have read all of that.
    pub(super) fn discard_fragments(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let fragment = |position| {
            let message = view.message(position)?;
            (message.state() == Chunks::Fragment).then(|| message.first())
        };
        let begun = self.outstanding.begun().filter_map(|it| fragment(it.0));
        let dead_letters = self.outstanding.dead_letters(Position::EARLIEST);
        let all = begun.chain(dead_letters.map_while(|it| fragment(it.0)));
        // The reader skips the rest of a delayed message, which is due at the same time.
        let delayed = view.delayed_index.filter(|_| self.mode.is_shared());
        let fragments = Vec::from_iter(all.filter(|first| {
            let index = delayed.filter(|it| it.positions().contains(*first));
            index.is_none_or(|it| {
                self.outstanding.ready_count() == 0 && self.delayed.has_passed(*first, it)
            })
        }));
        if fragments.is_empty()
            || self.next_undecided(view).is_some()
            || Some(self.read_limit(view)) < view.entry_ranges.last()
        {
            return;
        }
        for first in fragments {
            self.discard(first, view, ctx);
            let (topic, name) = (view.topic, &self.name);
            ctx.report(format!("{topic}: subscription '{name}': the chunked message at {first} has no end, and is skipped"));
        }
        self.outstanding
            .end_begun(|sent| self.cursor.is_acked(sent, view));
    }
}
