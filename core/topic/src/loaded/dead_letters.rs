//! Lists, returns and discards the dead letters in this topic, once its index has them.

use super::LoadedTopic;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor, enqueue_admission};
use crate::backlog::dead_letter_scan::ScanProgress;
use crate::context::{Caller, Context};
use crate::dispatch::redrive::{Extent, Redrive};
use crate::subscription::redrive::{Discarded, addressee_of};
use hulse_events::dead_letter::{
    DEAD_LETTERS_LISTED_MAX, DeadLetterAction, DeadLetterReport, DeadLetterSelection,
    RedriveRequest,
};
use hulse_events::{AdminOp, AdminResult, ErrorCode, LogError, StoredEntry};
use hulse_model::Position;
use std::num::NonZeroU32;

/// The highest limit of a request, whose dead letters are all in memory for a moment.
const LIMIT_MAX: u64 = 1_000_000;

fn waits_for_index(pending: &PendingAdmission) -> bool {
    pending.waits_for == WaitsFor::DeadLetterIndex
}

fn wait(caller: Caller, op: AdminOp, waits_for: WaitsFor, ctx: &mut Context<'_>) {
    let request = AdmissionRequest::Admin {
        request_id: caller.request_id,
        op: Box::new(op),
        since: ctx.now.instant,
    };
    enqueue_admission(caller.client_key.0, request, waits_for, ctx);
}

impl LoadedTopic {
    /// Call after each input.
    pub(super) fn index_dead_letters(&mut self, ctx: &mut Context<'_>) {
        if self.backlog.indexes_dead_letters(ctx.config) && self.is_ready() {
            self.backlog_manager(ctx.config)
                .scan_dead_letters(false, ctx);
        }
    }

    pub(super) fn on_dead_letters_scanned(
        &mut self,
        from: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let mut backlog = self.backlog_manager(ctx.config);
        match backlog.on_dead_letters_read(from, result, ctx) {
            ScanProgress::Continues => {}
            ScanProgress::CaughtUp => {
                self.retry_admissions(waits_for_index, ctx);
                self.backlog_manager(ctx.config).finish_dead_letter_round();
            }
            ScanProgress::Failed(error) => {
                for pending in ctx.admissions.take(waits_for_index) {
                    pending.reject(ErrorCode::PersistenceError, &error.to_string(), ctx);
                }
            }
        }
    }

    /// Starts to return all of a subscription's dead letters. This needs no index.
    pub(super) fn redrive_all(
        &mut self,
        caller: Caller,
        request: Box<RedriveRequest>,
        ctx: &mut Context<'_>,
    ) {
        let start = self.backlog(ctx.config).dead_letters_start();
        if let Err(name) = self.subscriptions.open_redrive(&request, start, ctx) {
            let op = AdminOp::Redrive(request);
            return wait(caller, op, WaitsFor::Subscription(name), ctx);
        }
        let redrive = self.redrive_of_all(&request, None);
        self.subscriptions.start_redrive(
            &self.ledgers,
            (caller, None),
            &request,
            redrive,
            start,
            ctx,
        );
    }

    fn redrive_of_all(&self, request: &RedriveRequest, rate: Option<NonZeroU32>) -> Redrive {
        Redrive {
            addressee: addressee_of(request),
            until: self.ledgers.last_readable().unwrap_or(Position::EARLIEST),
            extent: Extent::All,
            rate,
        }
    }

    /// Handles [`AdminOp::DeadLetters`].
    pub(super) fn act_on_dead_letters(
        &mut self,
        caller: Caller,
        request: Box<RedriveRequest>,
        action: DeadLetterAction,
        ctx: &mut Context<'_>,
    ) {
        let (DeadLetterAction::List(selection)
        | DeadLetterAction::Return(selection, _)
        | DeadLetterAction::Discard(selection)) = action;
        if matches!(selection, DeadLetterSelection::First(limit) if limit.get() > LIMIT_MAX) {
            let text = format!("The limit must not exceed {LIMIT_MAX}");
            return caller.reject(ErrorCode::NotAllowedError, text, ctx);
        }
        let start = self.backlog(ctx.config).dead_letters_start();
        if !matches!(action, DeadLetterAction::List(_))
            && let Err(name) = self.subscriptions.open_redrive(&request, start, ctx)
        {
            let op = AdminOp::DeadLetters(request, action);
            return wait(caller, op, WaitsFor::Subscription(name), ctx);
        }
        let is_indexed = self
            .backlog_manager(ctx.config)
            .scan_dead_letters(true, ctx);
        let backlog = self.backlog(ctx.config);
        let waiting = match backlog.waiting_dead_letters() {
            Some(waiting) if is_indexed => waiting,
            _ => {
                let op = AdminOp::DeadLetters(request, action);
                return wait(caller, op, WaitsFor::DeadLetterIndex, ctx);
            }
        };

        let addressee = self.subscriptions.known_addressee(&request);
        let selected = waiting.select(&addressee, selection, DEAD_LETTERS_LISTED_MAX);
        let count = waiting.count(&addressee);
        let listed = selected.iter().take(DEAD_LETTERS_LISTED_MAX);
        let report = Box::new(DeadLetterReport {
            waiting: count,
            oldest_ms: waiting.oldest_ms(&addressee),
            selected: match selection {
                DeadLetterSelection::All => count,
                _ => selected.iter().map(|one| u64::from(one.messages)).sum(),
            },
            listed: listed.map(|one| (one.position, one.index())).collect(),
            is_partial: waiting.is_partial(),
        });
        let redrive = match (action, selected.last().copied()) {
            (DeadLetterAction::Return(DeadLetterSelection::All, rate), _) => {
                let mut redrive = self.redrive_of_all(&request, rate);
                if !report.is_partial {
                    redrive.until = self.backlog.dead_letters_indexed_to();
                }
                redrive
            }
            (DeadLetterAction::Return(_, rate), Some(last)) => {
                let extent = match (selection, last.index()) {
                    (DeadLetterSelection::One(..), index) => Extent::Only(index),
                    (_, Some(index)) => Extent::BeforeIndex(index + 1),
                    (_, None) => Extent::All,
                };
                if self.subscriptions.is_returning(&request, &self.ledgers) {
                    let text = "A redrive to this subscription is running: wait for its end, or return all";
                    return caller.reject(ErrorCode::NotAllowedError, text, ctx);
                }
                Redrive {
                    addressee,
                    until: last.position,
                    extent,
                    rate,
                }
            }
            (DeadLetterAction::Discard(_), Some(_)) => {
                let discarded = match selection {
                    DeadLetterSelection::All => Discarded::Entries(waiting.entries(&addressee)),
                    _ => Discarded::Messages(selected),
                };
                let reply = (caller, Some(report));
                return self.subscriptions.discard_dead_letters(
                    &self.ledgers,
                    reply,
                    &request,
                    discarded,
                    ctx,
                );
            }
            (DeadLetterAction::List(_), _) | (_, None) => {
                return caller.respond(Ok(AdminResult::DeadLetters(report)), ctx);
            }
        };
        let reply = (caller, Some(report));
        self.subscriptions
            .start_redrive(&self.ledgers, reply, &request, redrive, start, ctx);
    }
}
