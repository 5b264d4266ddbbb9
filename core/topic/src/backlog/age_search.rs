//! Finds entries that exceed the message TTL or the backlog age quota.
//!
//! Publish times come from producer clocks, which may be wrong. One bad timestamp must not discard
//! every backlog, so as in Pulsar each subscription's own backlog is searched, oldest entry first.
//! An entry stored after the cutoff is never old, whatever its publish time. An entry with a future
//! publish time takes the age of its ledger; if that is too coarse, the entries after it decide.

use super::BacklogManager;
use crate::context::{Context, PendingOp};
use crate::ledgers::time_search::{Step, TimeSearch};
use crate::subscription::state::Subscription;
use hulse_events::{LogError, StoredEntry};
use hulse_model::Position;
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;

/// The limit that a search enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgeLimit {
    BacklogQuota,
    Ttl,
}

/// A search in progress.
#[derive(Debug)]
pub(crate) struct AgeSearch {
    reason: AgeLimit,
    /// The cutoff: entries published earlier are too old.
    time_ms: u64,
    /// Subscriptions still to be searched. Those with the same mark-delete position share a search.
    by_mark_delete: BTreeMap<Position, Vec<Arc<str>>>,
    /// The search for the first group.
    search: Option<TimeSearch>,
}

impl BacklogManager<'_> {
    /// Starts finding and acknowledging entries published before `time_ms`.
    pub(super) fn start_age_search(
        &mut self,
        time_ms: u64,
        reason: AgeLimit,
        ctx: &mut Context<'_>,
    ) {
        let until = self.ledgers.age_search_bound(time_ms);
        let mut by_mark_delete: BTreeMap<Position, Vec<Arc<str>>> = BTreeMap::new();
        for subscription in self
            .advanceable_subscriptions()
            .filter(|subscription| subscription.cursor().mark_delete() < until)
        {
            let same = by_mark_delete
                .entry(subscription.cursor().mark_delete())
                .or_default();
            same.push(Arc::clone(subscription.name()));
        }
        if let Some(mark_delete) = self
            .view()
            .dead_letters_retained_after()
            .filter(|mark_delete| *mark_delete < until)
        {
            by_mark_delete.entry(mark_delete).or_default();
        }
        let search = AgeSearch {
            reason,
            time_ms,
            by_mark_delete,
            search: None,
        };
        self.continue_age_search(Box::new(search), ctx);
    }

    fn continue_age_search(&mut self, mut age_search: Box<AgeSearch>, ctx: &mut Context<'_>) {
        while let Some(first) = age_search.by_mark_delete.first_entry() {
            let mark_delete = *first.key();
            let begin = || TimeSearch::to_discard(age_search.time_ms, mark_delete, self.ledgers);
            let search = age_search.search.get_or_insert_with(begin);
            match search.step(self.ledgers.entry_ranges()) {
                Step::Read => {
                    let op_id = ctx.next_op_id();
                    let request = search.request(op_id);
                    ctx.in_flight
                        .pending_ops
                        .insert(op_id, PendingOp::AgeSearch(age_search));
                    return ctx.send_log_request(request);
                }
                Step::Found(up_to) => {
                    let names = first.remove();
                    age_search.search = None;
                    if mark_delete < up_to {
                        self.discard_old_entries(
                            (mark_delete, names),
                            up_to,
                            age_search.reason,
                            ctx,
                        );
                    }
                }
            }
        }
    }

    /// Continues the search. A failed read abandons it until the next check.
    pub(crate) fn on_age_search_read(
        &mut self,
        mut age_search: Box<AgeSearch>,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let (Ok(entries), Some(search)) = (result, &mut age_search.search) {
            let (time_ms, now) = (age_search.time_ms, ctx.now.wall);
            search.advance(&entries, |entry| self.ledgers.age_of(entry, time_ms, now));
            self.continue_age_search(age_search, ctx);
        }
    }

    /// Acknowledges entries up to `up_to` for subscriptions that were at `mark_delete` when the
    /// search began. They may have advanced since; one that moved back is left for the next check.
    fn discard_old_entries(
        &mut self,
        (mark_delete, mut names): (Position, Vec<Arc<str>>),
        up_to: Position,
        reason: AgeLimit,
        ctx: &mut Context<'_>,
    ) {
        names.sort_unstable();
        let mut affected = self.subscriptions_in_range(mark_delete..up_to);
        affected.retain(|name| names.binary_search(name).is_ok());
        match reason {
            AgeLimit::BacklogQuota => self.finish_age_eviction(affected, up_to, ctx),
            AgeLimit::Ttl => self.expire_to(affected, up_to, ctx),
        }
    }

    /// Durable subscriptions whose mark-delete position can be advanced now.
    fn advanceable_subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.subscriptions.iter().filter(|subscription| {
            subscription.has_durable_backlog()
                && subscription.is_ready()
                && !subscription.is_halted()
        })
    }

    /// The advanceable subscriptions whose mark-delete position is in `range`.
    pub(super) fn subscriptions_in_range(
        &self,
        range: impl RangeBounds<Position>,
    ) -> Vec<Arc<str>> {
        let affected = self.advanceable_subscriptions();
        let affected =
            affected.filter(|subscription| range.contains(&subscription.cursor().mark_delete()));
        affected
            .map(|subscription| subscription.name().clone())
            .collect()
    }
}
