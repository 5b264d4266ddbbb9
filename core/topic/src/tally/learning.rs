//! Entries that were read again because only a guess could be told of them.

use super::{Each, SINGLE_MAX, SPAN_SINGLES_MAX, SPANS_MAX, Span, Tally};
use hulse_cursor::Run;
use hulse_model::Position;

/// Spans that are not kept if they would have to stand alone: others need the room.
const LEARNED_MAX: usize = SPANS_MAX / 4;

impl Tally {
    /// Everything in these entries of which only a guess is known, in order; see [`Tally::first_guessed`].
    pub fn guessed(&self, run: Run) -> impl Iterator<Item = Run> + '_ {
        let mut first = run.first;
        std::iter::from_fn(move || {
            let found = self.first_guessed(Run { first, ..run })?;
            first = found.last + 1;
            Some(found)
        })
    }

    /// The first of these entries of which only a guess is known. Where their sum is known together with that of others, all
    /// of those, unless there is no room to remember them one by one.
    pub fn first_guessed(&self, run: Run) -> Option<Run> {
        let Run { ledger, last, .. } = run;
        let mut first = run.first;
        for span in self.spans_with(ledger, first, last) {
            if first < span.first {
                let last = span.first - 1;
                return Some(Run { first, last, ..run });
            }
            let is_part = first > span.first || last < span.last;
            let has_room = self.singles as u64 + span.entries() <= SINGLE_MAX as u64;
            if span.each == Each::Forgotten && is_part && has_room {
                let (first, last) = (span.first, span.last);
                return Some(Run { first, last, ..run });
            }
            first = span.last + 1;
        }
        (first <= last).then_some(Run { first, ..run })
    }

    /// Entries from a position on have so many messages each. They are the first of some that [`Tally::first_guessed`] said;
    /// what became known meanwhile stays as it is.
    pub fn learned(&mut self, from: Position, each: Vec<u32>) {
        let Some(mut learned) = Span::of(from, each) else {
            return;
        };
        let at = self
            .spans
            .partition_point(|span| (span.ledger, span.last) < (from.ledger, from.entry));
        let mut is_told_apart = false;
        if let Some(span) = self.spans.get_mut(at)
            && (span.ledger, span.first) <= (learned.ledger, learned.last)
        {
            is_told_apart = true;
            let is_its_beginning = span.first == learned.first && span.last >= learned.last;
            if span.each != Each::Forgotten || !is_its_beginning {
                return;
            }
            learned.since_ms = span.since_ms;
            learned.by_ms = span.by_ms;
            learned.until_ms = span.about_ms(learned.last);
            match span.last == learned.last {
                true => drop(self.spans.remove(at)),
                false => span.lose(&learned),
            }
        }
        let has_room = is_told_apart || self.spans.len() < LEARNED_MAX;
        let before = at.checked_sub(1).and_then(|at| self.spans.get_mut(at));
        match before.filter(|before| before.takes_in(&learned)) {
            Some(before) => {
                self.singles -= before.singles();
                before.take_in(&learned);
                self.singles += before.singles();
            }
            None if !has_room => {}
            None => {
                self.singles += learned.singles();
                self.spans.insert(at, learned);
            }
        }
        self.keep_within_bounds();
    }
}

impl Span {
    fn of(first: Position, each: Vec<u32>) -> Option<Span> {
        let more = i64::try_from(each.len()).ok()?.checked_sub(1)?;
        let one = *each.first()?;
        Some(Span {
            ledger: first.ledger,
            first: first.entry,
            last: first.entry + more,
            since_ms: None,
            until_ms: None,
            by_ms: 0,
            messages: each.iter().map(|messages| u64::from(*messages)).sum(),
            each: match each.iter().all(|messages| *messages == one) {
                true => Each::Alike,
                false => Each::Known(each),
            },
        })
    }

    /// These were its first entries, and are told apart from now on.
    fn lose(&mut self, first: &Span) {
        self.since_ms = self.about_ms(first.last + 1);
        self.first = first.last + 1;
        self.messages = self.messages.saturating_sub(first.messages);
        if self.messages <= self.entries() {
            self.messages = self.entries();
            self.each = Each::Alike;
        }
    }

    /// Whether the next one may become part of it, and nothing is forgotten.
    fn takes_in(&self, next: &Span) -> bool {
        let is_next = self.follows(Position::new(next.ledger, next.first));
        let is_known = self.each != Each::Forgotten;
        let entries = self.entries() + next.entries();
        let has_room = self.is_alike(next) || entries <= SPAN_SINGLES_MAX as u64;
        is_next
            && is_known
            && has_room
            && self.since_ms == next.since_ms
            && self.until_ms == next.until_ms
    }

    fn take_in(&mut self, next: &Span) {
        if !self.is_alike(next) {
            let both = [self.one_by_one(), next.one_by_one()];
            self.each = Each::Known(both.concat());
        }
        self.last = next.last;
        self.by_ms = next.by_ms;
        self.messages += next.messages;
    }
}
