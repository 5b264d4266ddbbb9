//! The cursors that return this topic's dead letters to the subscriptions of other topics.

use super::Subscriptions;
use super::state::Subscription;
use crate::backlog::waiting_dead_letters::DeadLetter;
use crate::context::{Caller, Context};
use crate::dispatch::redrive::{Extent, Redrive};
use crate::ledgers::Ledgers;
use hulse_cursor::{Cursor, PositionSet, Run};
use hulse_dead_letter::Addressee;
use hulse_events::CursorRole;
use hulse_events::dead_letter::{DeadLetterReport, RedriveRequest, redrive_cursor};
use hulse_model::Position;

/// The dead letters that an operator gives up.
pub(crate) enum Discarded {
    /// All of the subscription's in these entries.
    Entries(PositionSet),
    Messages(Vec<DeadLetter>),
}

pub(crate) fn addressee_of(request: &RedriveRequest) -> Addressee {
    Addressee {
        topic: request.topic.clone(),
        subscription: request.subscription.clone(),
        longer_names: request.longer_names.clone(),
    }
}

fn cursor_name(request: &RedriveRequest) -> String {
    redrive_cursor(&request.topic, &request.subscription)
}

fn positions_of(run: Run) -> impl Iterator<Item = Position> {
    (run.first..=run.last).map(move |entry| Position::new(run.ledger, entry))
}

impl Subscriptions {
    /// Creates the cursor for a request after `start`, if it is missing. Fails with its name while it
    /// cannot be used.
    pub(crate) fn open_redrive(
        &mut self,
        request: &RedriveRequest,
        start: Position,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let name = cursor_name(request);
        if self.get(&name).is_none() {
            let nothing_yet = Redrive {
                addressee: addressee_of(request),
                until: Position::EARLIEST,
                extent: Extent::All,
                rate: None,
            };
            let mut cursor = Cursor::at(start);
            nothing_yet.store(request.role.clone(), &mut cursor);
            self.create_subscription_at(&name, cursor, ctx);
        }
        if self.accepts_consumers(&name) {
            Ok(())
        } else {
            Err(name)
        }
    }

    /// The addressee of a request, with the longer names that earlier requests have given.
    pub(crate) fn known_addressee(&self, request: &RedriveRequest) -> Addressee {
        let mut addressee = addressee_of(request);
        let found = self.get(&cursor_name(request));
        if let Some(earlier) = found.and_then(|found| found.dispatcher().addressee()) {
            let names = earlier.longer_names.iter().cloned();
            addressee.longer_names.extend(names);
        }
        addressee
    }

    /// Returns the entries after `start` that are in some subscription's backlog, and have not been
    /// returned before. Responds once that is stored, with the report if there is one.
    pub(crate) fn start_redrive(
        &mut self,
        ledgers: &Ledgers,
        (caller, report): (Caller, Option<Box<DeadLetterReport>>),
        request: &RedriveRequest,
        redrive: Redrive,
        start: Position,
        ctx: &mut Context<'_>,
    ) {
        let (name, acked) = (cursor_name(request), self.acked_by_all());
        self.update_and_report(ledgers, caller, report, &name, ctx, |subscription, view| {
            let dispatcher = &mut subscription.dispatcher;
            dispatcher.start_redrive(redrive, request.role.clone(), start, view)?;
            let mut positions = acked.runs().flat_map(positions_of);
            positions.try_for_each(|position| dispatcher.skip(position, None, view))
        });
    }

    /// Has dead letters count as returned. Responds with the report once that is stored.
    pub(crate) fn discard_dead_letters(
        &mut self,
        ledgers: &Ledgers,
        (caller, report): (Caller, Option<Box<DeadLetterReport>>),
        request: &RedriveRequest,
        discarded: Discarded,
        ctx: &mut Context<'_>,
    ) {
        let name = cursor_name(request);
        self.update_and_report(ledgers, caller, report, &name, ctx, |subscription, view| {
            let dispatcher = &mut subscription.dispatcher;
            match discarded {
                Discarded::Entries(entries) => {
                    let mut positions = entries.runs().flat_map(positions_of);
                    positions.try_for_each(|position| dispatcher.skip(position, None, view))
                }
                Discarded::Messages(messages) => messages
                    .into_iter()
                    .try_for_each(|one| dispatcher.skip(one.position, one.in_batch, view)),
            }
        });
    }

    /// The entries after the start of the backlog that are in no subscription's backlog.
    pub(crate) fn acked_by_all(&self) -> PositionSet {
        let durable = self.iter().filter(|found| found.has_durable_backlog());
        let cursors = Vec::from_iter(durable.map(Subscription::cursor));
        if let [only] = cursors[..] {
            return only.individually_acked().clone();
        }
        let mut acked = PositionSet::default();
        let slowest = cursors.iter().min_by_key(|cursor| cursor.mark_delete());
        let runs = slowest.into_iter().flat_map(|cursor| cursor.acked_runs());
        for position in runs.flat_map(positions_of) {
            if cursors.iter().all(|cursor| cursor.is_acked(position)) {
                acked.insert_one(position);
            }
        }
        acked
    }

    /// The cursors of all redrives, finished or not.
    pub(crate) fn redrive_cursors(&self) -> impl Iterator<Item = (&Addressee, &Cursor)> {
        self.iter()
            .filter_map(|found| Some((found.dispatcher().addressee()?, found.cursor())))
    }

    /// Whether an earlier redrive for the same subscription is unfinished.
    pub(crate) fn is_returning(&self, request: &RedriveRequest, ledgers: &Ledgers) -> bool {
        let name = cursor_name(request);
        self.unfinished_redrives(ledgers)
            .any(|found| **found.name() == name)
    }

    /// The redrives that still have dead letters to return.
    pub(crate) fn unfinished_redrives(
        &self,
        ledgers: &Ledgers,
    ) -> impl Iterator<Item = &Subscription> {
        self.iter().filter(|found| {
            found.role() == CursorRole::Redrive
                && found.dispatcher().backlog(ledgers.entry_ranges()) > 0
        })
    }

    /// Whether dead letters are being returned.
    pub(crate) fn is_redriving(&self, ledgers: &Ledgers) -> bool {
        self.unfinished_redrives(ledgers)
            .any(|redrive| !redrive.dispatcher().is_paused())
    }
}
