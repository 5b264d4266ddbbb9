//! Publishing: entries go to the log in the order they came, and are answered in that order.

use crate::Topic;
use crate::deduplication::{Verdict, highest};
use crate::newcomers::{Newcomer, WaitsFor};
use crate::turn::{Seat, Turn};
use hulse_events::{LogError, LogRequest, Migrant, Publish, Refusal, SessionLetter};
use hulse_model::{Domain, Moment, Position, ProducerId, RequestId, SessionId};
use std::sync::Arc;

/// An append the log has not answered.
#[derive(Debug)]
pub(crate) struct Appending {
    pub ticket: u64,
    /// When it was asked for.
    pub since: Moment,
    /// Whose; `None` when nobody is left to be told.
    pub seat: Option<Seat>,
    pub sequence_id: u64,
    pub highest_sequence_id: Option<u64>,
    pub messages: u32,
    pub bytes: u64,
    /// Not to be delivered before, milliseconds since 1970.
    pub deliver_at_ms: Option<u64>,
    /// The log never got it: its producer is answered when everything before is.
    pub unasked: Option<Unasked>,
    /// By this name its sequence id counts when it is stored.
    pub counts_for: Option<Arc<str>>,
}

/// Why the log was not asked to store something.
#[derive(Debug)]
pub(crate) enum Unasked {
    /// It is refused.
    Refused(Box<Refusal>),
    /// It was stored before.
    Repeated,
}

impl Topic {
    /// SEND came.
    pub(crate) fn publish(&mut self, session: SessionId, publish: Publish, turn: &mut Turn<'_>) {
        let producer_id = publish.producer_id;
        let seat = (session, producer_id);
        let open = !self.is_shutting_down();
        let Some(_) = self
            .producers
            .get(seat)
            .filter(|producer| open && producer.leaving.is_none() && !producer.is_dismissed)
        else {
            turn.tell(session, SessionLetter::Dropped { producer_id });
            return;
        };
        match self.is_too_fast(turn.now.moment) {
            true => self.hold_back(seat, publish),
            false => self.take_publish(seat, publish, turn),
        }
    }

    /// A publish whose turn it is.
    pub(crate) fn take_publish(&mut self, seat: Seat, publish: Publish, turn: &mut Turn<'_>) {
        let bytes = publish.entry.len() as u64;
        let messages = u64::from(publish.messages);
        self.producers
            .throttle
            .count(messages, bytes, turn.now.moment);
        if self.name.domain() == Domain::NonPersistent {
            return self.pass_on(seat, publish, turn);
        }
        if let Some(producer) = self.producers.get_mut(seat) {
            producer.pending += 1;
        }
        let ticket = turn.ticket();
        let (unasked, counts_for) = self.judge_publish(seat, &publish);
        let is_asked = unasked.is_none();
        self.producers.appending_bytes += bytes;
        self.producers.appending.push_back(Appending {
            ticket,
            since: turn.now.moment,
            seat: Some(seat),
            sequence_id: publish.sequence_id,
            highest_sequence_id: publish.highest_sequence_id,
            messages: publish.messages,
            bytes,
            deliver_at_ms: publish.deliver_at_ms,
            unasked,
            counts_for,
        });
        if !is_asked {
            return self.answer_unasked(turn);
        }
        turn.ask(LogRequest::Append {
            ticket,
            body: publish.entry,
            messages: publish.messages,
            deliver_at_ms: publish.deliver_at_ms,
        });
    }

    /// Whether the log is to store it, and for whom its sequence id counts.
    fn judge_publish(
        &mut self,
        seat: Seat,
        publish: &Publish,
    ) -> (Option<Unasked>, Option<Arc<str>>) {
        if let Some(refusal) = self.refuses_delay(&publish.entry) {
            return (Some(Unasked::Refused(Box::new(refusal))), None);
        }
        let Some(producer) = self.producers.get(seat) else {
            return (None, None);
        };
        match self.deduplication.judge(&producer.name, publish) {
            Verdict::New(counts_for) => (None, counts_for),
            Verdict::Repeated => (Some(Unasked::Repeated), None),
        }
    }

    /// An entry is on disk.
    pub(crate) fn stored(&mut self, ticket: u64, position: Position, turn: &mut Turn<'_>) {
        let Some(mut appending) = self.next_answered(ticket) else {
            return;
        };
        self.extent.stored(position);
        if let Some(due_ms) = appending.deliver_at_ms {
            self.note_delay(due_ms, position, appending.bytes);
        }
        let highest = highest(appending.sequence_id, appending.highest_sequence_id);
        let counts_for = appending.counts_for.take();
        let counted = counts_for.clone().map(|name| (name, highest));
        self.count_stored(counted, position, turn);
        self.volume.stored(position, appending.bytes);
        self.tally
            .stored(position, appending.messages, turn.now.wall.0);
        self.note_backlog(turn);
        self.note_expiry(turn);
        self.totals.messages_in += u64::from(appending.messages);
        self.totals.entries_in += 1;
        self.totals.bytes_in += appending.bytes;
        if let Some((session, producer_id)) = appending.seat {
            turn.tell(
                session,
                SessionLetter::Stored {
                    producer_id,
                    sequence_id: appending.sequence_id,
                    highest_sequence_id: appending.highest_sequence_id,
                    position,
                },
            );
            if let Some(producer) = self.producers.get_mut((session, producer_id)) {
                producer.pending -= 1;
                producer.messages_in += u64::from(appending.messages);
                producer.entries_in += 1;
                producer.bytes_in += appending.bytes;
            }
            self.let_go_where_done((session, producer_id), turn);
        }
        self.answer_unasked(turn);
        self.make_room(turn);
        self.unfence_where_due(turn);
        if let Some(name) = counts_for {
            self.admit_successor(&name, turn);
        }
        self.settle_all(turn);
    }

    /// Publishes that the log never got have their turn when nothing is before them.
    fn answer_unasked(&mut self, turn: &mut Turn<'_>) {
        let is_unasked = |first: &mut Appending| first.unasked.is_some();
        while let Some(mut first) = self.producers.appending.pop_front_if(is_unasked) {
            self.producers.appending_bytes -= first.bytes;
            match first.unasked.take() {
                Some(Unasked::Refused(refusal)) => self.refuse_publish(&first, *refusal, turn),
                Some(Unasked::Repeated) => self.confirm_repeated(&first, turn),
                None => {}
            }
        }
    }

    /// It is there already; where, nobody remembers.
    fn confirm_repeated(&mut self, appending: &Appending, turn: &mut Turn<'_>) {
        let Some((session, producer_id)) = appending.seat else {
            return;
        };
        let letter = SessionLetter::Stored {
            producer_id,
            sequence_id: appending.sequence_id,
            highest_sequence_id: appending.highest_sequence_id,
            position: Position::EARLIEST,
        };
        turn.tell(session, letter);
        if let Some(producer) = self.producers.get_mut((session, producer_id)) {
            producer.pending -= 1;
        }
        self.let_go_where_done((session, producer_id), turn);
    }

    /// One publish comes to nothing. Its producer is told so, and that is all: nobody has to start anew.
    pub(crate) fn refuse_publish(
        &mut self,
        appending: &Appending,
        refusal: Refusal,
        turn: &mut Turn<'_>,
    ) {
        let Some((session, producer_id)) = appending.seat else {
            return;
        };
        turn.tell(
            session,
            SessionLetter::NotStored {
                producer_id,
                sequence_id: appending.sequence_id,
                highest_sequence_id: appending.highest_sequence_id,
                refusal,
            },
        );
        if let Some(producer) = self.producers.get_mut((session, producer_id)) {
            producer.pending -= 1;
        }
        self.let_go_where_done((session, producer_id), turn);
    }

    /// An entry is not on disk. It may be there all the same, or come back after a restart, so its producer must not
    /// go on as if nothing had happened: everybody starts anew.
    pub(crate) fn not_stored(&mut self, ticket: u64, error: &LogError, turn: &mut Turn<'_>) {
        let Some(appending) = self.next_answered(ticket) else {
            return;
        };
        self.totals.publish_failures += 1;
        if let Some((session, producer_id)) = appending.seat {
            turn.tell(session, SessionLetter::Dropped { producer_id });
            if let Some(producer) = self.producers.get_mut((session, producer_id)) {
                producer.pending -= 1;
            }
        }
        // Expectation: a client that hears of a refused message forgets its producer (Go) or closes the connection (C++). One
        // whose producer is closed comes back, and is told then that the topic has ended.
        let has_ended = matches!(error, LogError::Terminated(_));
        if !self.producers.fenced && !has_ended {
            turn.report(format!(
                "{}: an entry was not stored: {error}; all producers start anew",
                self.name
            ));
            self.producers.fenced = true;
        }
        self.throw_out_producers(turn);
        self.answer_unasked(turn);
        self.make_room(turn);
        self.unfence_where_due(turn);
    }

    /// The append that the log has answered. Its answers come in order.
    fn next_answered(&mut self, ticket: u64) -> Option<Appending> {
        if ticket <= self.ignored_tickets {
            return None;
        }
        let appending = self.producers.appending.pop_front();
        // Invariant: the log answers appends in order, each once.
        assert!(
            appending
                .as_ref()
                .is_some_and(|appending| appending.ticket == ticket),
            "{}: the log answered append {ticket} out of order",
            self.name
        );
        if let Some(appending) = &appending {
            self.producers.appending_bytes -= appending.bytes;
        }
        appending
    }

    /// Everything pending is dropped, every producer told to look the topic up again.
    pub(crate) fn throw_out_producers(&mut self, turn: &mut Turn<'_>) {
        self.part_with_producers(
            |producer_id| SessionLetter::CloseProducer { producer_id },
            turn,
        );
    }

    /// Everything pending is dropped, every producer told so.
    pub(crate) fn part_with_producers(
        &mut self,
        farewell: fn(ProducerId) -> SessionLetter,
        turn: &mut Turn<'_>,
    ) {
        self.drop_held_back(turn);
        for appending in self.producers.appending.iter_mut() {
            if let Some((session, producer_id)) = appending.seat.take() {
                turn.tell(session, SessionLetter::Dropped { producer_id });
            }
        }
        let seats: Vec<Seat> = self
            .producers
            .iter()
            .map(|producer| producer.seat)
            .collect();
        for seat in seats {
            let Some(producer) = self.producers.remove(seat) else {
                continue;
            };
            self.deduplication.left(&producer.name, turn.now.moment);
            let (session, producer_id) = seat;
            match producer.leaving {
                Some(request_id) => turn.tell(
                    session,
                    SessionLetter::ProducerLeft {
                        request_id,
                        producer_id,
                    },
                ),
                None => turn.tell(session, farewell(producer_id)),
            }
        }
        self.forget_holder();
    }

    /// Every producer is told to look the topic up again, once what the log has of it is answered.
    pub(crate) fn dismiss_producers(&mut self, turn: &mut Turn<'_>) {
        self.drop_held_back(turn);
        let seats: Vec<Seat> = self
            .producers
            .iter()
            .map(|producer| producer.seat)
            .collect();
        for seat in seats {
            if let Some(producer) = self.producers.get_mut(seat) {
                producer.is_dismissed = true;
            }
            self.let_go_where_done(seat, turn);
        }
    }

    fn unfence_where_due(&mut self, turn: &mut Turn<'_>) {
        if self.producers.fenced && self.producers.appending.is_empty() {
            self.producers.fenced = false;
            self.deduplication.forget_unstored();
            self.admit_candidate(turn);
            self.promote_next(turn);
            self.readmit(|newcomer| newcomer.waits_for.is_of_appends(), turn);
        }
    }

    /// An entry is on disk whose sequence id counts: whoever waited for the last one of this name may come.
    fn admit_successor(&mut self, name: &str, turn: &mut Turn<'_>) {
        let waits = |newcomer: &Newcomer| {
            newcomer.waits_for == WaitsFor::Former && newcomer.producer_name() == Some(name)
        };
        if !self.newcomers.is_empty() && !self.has_unanswered(name) {
            self.readmit(waits, turn);
        }
        self.admit_candidate(turn);
    }

    /// CLOSE_PRODUCER came.
    pub(crate) fn close_producer(
        &mut self,
        session: SessionId,
        producer_id: ProducerId,
        request_id: RequestId,
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, producer_id);
        self.cancel_producer(seat, turn);
        match self.producers.get_mut(seat) {
            Some(producer) if producer.pending > 0 && producer.leaving.is_none() => {
                producer.leaving = Some(request_id)
            }
            Some(producer) if producer.pending > 0 => {
                // Asked twice: the second is answered at once, the first when it is true.
                turn.tell(
                    session,
                    SessionLetter::ProducerLeft {
                        request_id,
                        producer_id,
                    },
                );
            }
            _ => {
                turn.tell(
                    session,
                    SessionLetter::ProducerLeft {
                        request_id,
                        producer_id,
                    },
                );
                self.remove_producer(seat, turn);
            }
        }
    }

    /// A producer that leaves or was dismissed, or one of a topic that shuts down, goes when its last publish is answered.
    pub(crate) fn let_go_where_done(&mut self, seat: Seat, turn: &mut Turn<'_>) {
        let shutting_down = self.is_shutting_down();
        let Some(producer) = self
            .producers
            .get(seat)
            .filter(|producer| producer.pending == 0)
        else {
            return;
        };
        let (session, producer_id) = seat;
        match producer.leaving {
            Some(request_id) => turn.tell(
                session,
                SessionLetter::ProducerLeft {
                    request_id,
                    producer_id,
                },
            ),
            None if shutting_down || producer.is_dismissed => {
                self.tell_migrated(session, Migrant::Producer(producer_id), turn);
                turn.tell(
                    session,
                    match self.unloading.is_empty() {
                        true => SessionLetter::CloseProducer { producer_id },
                        false => SessionLetter::UnloadedProducer { producer_id },
                    },
                );
            }
            None => return,
        }
        self.remove_producer(seat, turn);
    }

    /// A producer is gone; who wanted its name may have it.
    pub(crate) fn remove_producer(&mut self, seat: Seat, turn: &mut Turn<'_>) {
        if let Some(producer) = self.producers.remove(seat) {
            self.deduplication.left(&producer.name, turn.now.moment);
            self.release_exclusive(seat);
            self.readmit(
                |newcomer| newcomer.wants_producer_name(&producer.name),
                turn,
            );
            self.promote_next(turn);
        }
    }
}
