//! Writes consecutive entries to their write sets, confirms them in order and replaces failed
//! bookies. A ledger's writer and its recovery both use it.
//!
//! A replacement starts a fragment at the first unconfirmed entry. The new bookie gets the entries
//! at once, but until the fragment is committed to the metadata an entry is confirmed only by bookies
//! that are in both ensembles. That is safe whether or not the commit succeeds, and lets appends
//! continue while the metadata store is unavailable. The new bookie must then confirm the rest again:
//! if its disk was replaced meanwhile, its rebuild did not know of this ledger.
//!
//! A failed bookie without a replacement is skipped for as long as the ack quorum can be met. One that has
//! recovered while the ledger was idle gets another try if its replacement would put the copies on fewer racks.
//!
//! A working bookie is replaced in the same way if that puts the copies on more racks, such as after a
//! rack has returned. So is an unresponsive bookie, without waiting for its timeout.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use hulse_bookkeeper_wire::{EncodedEntry, MasterKey};
use hulse_model::ledger::{LedgerError, Quorum};
use hulse_model::{Backoff, Instant};

use crate::Affinity;
use crate::bookies::{BookieIndex, Bookies, Health, Mode};
use crate::connections::{Channel, Connections};
use crate::context::Context;
use crate::ledger::{Fragment, Ledger};
use crate::placement;
use crate::schedule::{Positions, prevents_ack, write_set};

/// The time between searches for a replacement.
const REPAIR_INTERVAL: Duration = Duration::from_millis(250);

/// The time between searches for a better rack. It grows with each attempt, because a bookie that is
/// registered but unreachable would otherwise delay the ledger again and again.
const SPREAD_BACKOFF: Backoff = Backoff::from_millis(5000, 600_000);

/// An entry fails after this many request timeouts, which allows for two unresponsive bookies.
const ENTRY_TIMEOUTS: u32 = 3;

#[derive(Debug)]
pub(crate) struct PendingEntry {
    pub(crate) entry: EncodedEntry,
    pub(crate) queued_at: Instant,
    acks: Positions,
    /// The bookies that were sent it before the metadata named them. Their acks do not count.
    early: Positions,
}

#[derive(Debug)]
pub(crate) struct Replication {
    ledger: i64,
    quorum: Quorum,
    affinity: Affinity,
    master_key: MasterKey,
    channel: Channel,
    fragment: Fragment,
    confirmed: i64,
    /// The entries after `confirmed`.
    pending: VecDeque<PendingEntry>,
    failed: Positions,
    /// The bookies that were tried again for the sake of their racks, and have confirmed nothing since.
    on_trial: Positions,
    /// When the latest of them was tried again.
    tried_at: Instant,
    /// The replaced positions of a fragment that is not in the metadata yet.
    uncommitted: Positions,
    repair_at: Instant,
    /// No unresponsive bookie is replaced before this. If all are slow, each replacement would start an
    /// entry's wait again.
    avoid_at: Instant,
    spread_at: Instant,
    spread_attempts: u32,
}

impl Replication {
    /// Continues the last fragment after entry `confirmed`.
    pub(crate) fn new(ledger: &Ledger, channel: Channel, confirmed: i64) -> Replication {
        Replication {
            ledger: ledger.id,
            quorum: ledger.quorum,
            affinity: Affinity::of_ledger(&ledger.metadata()),
            master_key: ledger.master_key,
            channel,
            fragment: ledger.last_fragment().clone(),
            confirmed,
            pending: VecDeque::new(),
            failed: Positions::default(),
            on_trial: Positions::default(),
            tried_at: Instant::default(),
            uncommitted: Positions::default(),
            repair_at: Instant::default(),
            avoid_at: Instant::default(),
            spread_at: Instant::default(),
            spread_attempts: 0,
        }
    }

    /// Sends nothing to the bookies that are not writable, until they are.
    pub(crate) fn skip_absent(&mut self, bookies: &Bookies) {
        for (position, bookie) in self.fragment.ensemble.iter().enumerate() {
            if bookies[*bookie].mode() != Mode::Writable {
                self.failed.insert(position);
            }
        }
    }

    pub(crate) fn confirmed(&self) -> i64 {
        self.confirmed
    }

    pub(crate) fn next_entry(&self) -> i64 {
        self.confirmed + 1 + self.pending.len() as i64
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn uncommitted_fragment(&self) -> Option<&Fragment> {
        (!self.uncommitted.is_empty()).then_some(&self.fragment)
    }

    pub(crate) fn commit_fragment(&mut self) {
        self.uncommitted = Positions::default();
    }

    /// Sends these entries again to the bookies that confirmed them too early, once that would count.
    pub(crate) fn resend_early(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        entries: RangeInclusive<i64>,
    ) {
        let offset = |entry: i64| {
            usize::try_from(entry.saturating_sub(self.confirmed + 1))
                .unwrap_or(0)
                .min(self.pending.len())
        };
        let range = offset(*entries.start())..offset(entries.end().saturating_add(1));
        for pending in self.pending.range_mut(range) {
            for position in pending.early.without(self.uncommitted).iter() {
                if pending.acks.contains(position) {
                    pending.acks.remove(position);
                    pending.early.remove(position);
                    let bookie = self.fragment.ensemble[position];
                    connections.add(ctx, self.channel, bookie, self.master_key, &pending.entry);
                }
            }
        }
    }

    /// Sends the next entry.
    pub(crate) fn push(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        entry: EncodedEntry,
    ) {
        let targets = write_set(self.quorum, self.next_entry()).without(self.failed);
        for position in targets.iter() {
            let bookie = self.fragment.ensemble[position];
            connections.add(ctx, self.channel, bookie, self.master_key, &entry);
        }
        self.pending.push_back(PendingEntry {
            entry,
            queued_at: ctx.now.instant,
            acks: Positions::default(),
            early: self.uncommitted,
        });
    }

    /// For a recovery: passes over the next entry, of which there is nothing to send. Returns `false`, and must be
    /// called again, while an earlier entry lacks its ack quorum.
    pub(crate) fn skip_next(&mut self) -> bool {
        while self.pop_confirmed().is_some() {}
        if !self.is_idle() {
            return false;
        }
        self.confirmed += 1;
        true
    }

    /// Records the end of an add. Bookies that have been replaced are ignored.
    pub(crate) fn on_added(&mut self, bookie: BookieIndex, entry: i64, succeeded: bool) {
        let Some(position) = self.fragment.position(bookie) else {
            return;
        };
        if !succeeded {
            if !self.failed.contains(position) {
                self.failed.insert(position);
                self.repair_at = Instant::default();
            }
            return;
        }
        self.on_trial.remove(position);
        if let Ok(offset) = usize::try_from(entry - self.confirmed - 1)
            && let Some(pending) = self.pending.get_mut(offset)
            && write_set(self.quorum, entry).contains(position)
        {
            pending.acks.insert(position);
        }
    }

    /// Takes the next entry if it has its ack quorum.
    pub(crate) fn pop_confirmed(&mut self) -> Option<PendingEntry> {
        let next = self.pending.front()?;
        if next.acks.without(next.early).len() < self.quorum.ack {
            return None;
        }
        self.confirmed += 1;
        let confirmed = self.pending.pop_front();
        if self.pending.is_empty() {
            // Most ledgers are idle most of the time.
            self.pending = VecDeque::new();
        }
        confirmed
    }

    /// Gives up the unconfirmed entries.
    pub(crate) fn abort(&mut self) -> VecDeque<PendingEntry> {
        std::mem::take(&mut self.pending)
    }

    /// Replaces or retries failed bookies. An idle ledger is left alone, so a bookie's failure
    /// causes metadata writes only for the ledgers in use.
    ///
    /// # Errors
    /// The next entry cannot be confirmed.
    pub(crate) fn repair(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
    ) -> Result<(), LedgerError> {
        self.avoid_unresponsive(ctx, connections);
        if self.failed.is_empty() && self.uncommitted.is_empty() {
            return Ok(());
        }
        let Some(next) = self.pending.front() else {
            return Ok(());
        };
        let (ledger, entry, now) = (self.ledger, self.confirmed + 1, ctx.now.instant);
        let limit = ctx.settings.request_timeout.saturating_mul(ENTRY_TIMEOUTS);
        if now.since(next.queued_at) >= limit {
            return Err(LedgerError::Timeout(format!(
                "entry {ledger}:{entry} was not confirmed within {limit:?} of ensemble changes"
            )));
        }
        if !self.uncommitted.is_empty() || (now < self.repair_at && !self.is_stuck()) {
            return Ok(());
        }
        self.repair_at = now.after(REPAIR_INTERVAL);
        for position in self.failed.iter() {
            self.repair_position(ctx, connections, position);
        }
        if self.uncommitted.is_empty() && self.is_stuck() {
            let failed = self.failed.iter().map(|at| self.fragment.ensemble[at]);
            return Err(LedgerError::Io(format!(
                "not enough bookies: entry {ledger}:{entry} cannot reach its ack quorum of {}, and \
                 no other writable bookie is available ({})",
                self.quorum.ack,
                ctx.bookies.describe_errors(failed)
            )));
        }
        Ok(())
    }

    /// Replaces the unresponsive bookies for which there is a spare. A spare that puts the copies on fewer
    /// racks is taken only if the entries would otherwise wait.
    fn avoid_unresponsive(&mut self, ctx: &mut Context, connections: &mut Connections) {
        let now = ctx.now.instant;
        if self.pending.is_empty() || !self.uncommitted.is_empty() || now < self.avoid_at {
            return;
        }
        let mut unresponsive = Positions::default();
        for (position, bookie) in self.fragment.ensemble.iter().enumerate() {
            if ctx.bookies[*bookie].is_unresponsive() && !self.failed.contains(position) {
                unresponsive.insert(position);
            }
        }
        let quorum = self.quorum;
        let must_wait = quorum.write < quorum.ack + self.failed.len() + unresponsive.len();
        for position in unresponsive.iter() {
            let ensemble = &self.fragment.ensemble;
            let spare = placement::replacement(ctx, quorum, &self.affinity, ensemble, position);
            if let Some(spare) = spare
                && (must_wait || !placement::spreads_worse(ctx, quorum, ensemble, position, spare))
            {
                self.avoid_at = now.after(ctx.settings.request_timeout);
                self.replace(position, spare);
                self.resend(ctx, connections, position);
            }
        }
    }

    /// Whether it is time for [`Self::spread`], and that would move a copy.
    pub(crate) fn check_spread(&mut self, ctx: &mut Context) -> bool {
        if ctx.now.instant < self.spread_at {
            return false;
        }
        let is_due = self.improvement(ctx).is_some();
        self.spread_attempts += u32::from(is_due);
        self.spread_at = ctx
            .now
            .instant
            .after(SPREAD_BACKOFF.delay(self.spread_attempts));
        is_due
    }

    /// Moves one copy of the unconfirmed and later entries to a better rack, if there is one.
    pub(crate) fn spread(&mut self, ctx: &mut Context, connections: &mut Connections) {
        if let Some((position, bookie)) = self.improvement(ctx) {
            self.replace(position, bookie);
            self.resend(ctx, connections, position);
        }
    }

    fn improvement(&self, ctx: &mut Context) -> Option<(usize, BookieIndex)> {
        if !self.failed.is_empty() || !self.uncommitted.is_empty() {
            return None;
        }
        placement::improvement(ctx, self.quorum, &self.affinity, &self.fragment.ensemble)
    }

    /// Whether the next entry needs an ack from a failed bookie.
    fn is_stuck(&self) -> bool {
        self.pending.front().is_some_and(|next| {
            let targets = write_set(self.quorum, self.confirmed + 1);
            prevents_ack(
                self.quorum,
                targets,
                self.failed.without(next.acks.without(next.early)),
            )
        })
    }

    fn repair_position(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        position: usize,
    ) {
        let ensemble = &self.fragment.ensemble;
        let replacement =
            placement::replacement(ctx, self.quorum, &self.affinity, ensemble, position);
        let member = &ctx.bookies[ensemble[position]];
        let is_writable = member.mode() == Mode::Writable;
        let health = member.health(ctx.now.instant);
        if let Some(bookie) = replacement {
            // The answer to a probe may be on its way.
            let has_no_recent_failure = matches!(health, Health::Good | Health::Unresponsive);
            let has_failed_trial =
                self.on_trial.contains(position) && !member.has_recovered_since(self.tried_at);
            let may_have_recovered = is_writable && has_no_recent_failure && !has_failed_trial;
            if may_have_recovered
                && placement::spreads_worse(ctx, self.quorum, ensemble, position, bookie)
            {
                self.on_trial.insert(position);
                self.tried_at = ctx.now.instant;
            } else {
                self.replace(position, bookie);
            }
        } else if !is_writable || health == Health::BackingOff {
            return;
        } else if health == Health::Unresponsive && !self.is_stuck() {
            // A probe finds out when it is back.
            return;
        }
        self.failed.remove(position);
        self.resend(ctx, connections, position);
    }

    fn replace(&mut self, position: usize, bookie: BookieIndex) {
        self.fragment.ensemble[position] = bookie;
        self.fragment.first = self.confirmed + 1;
        self.uncommitted.insert(position);
        self.on_trial.remove(position);
        for pending in &mut self.pending {
            pending.acks.remove(position);
            // A recovery commits with its result, and confirms nothing new.
            if self.channel == Channel::Write {
                pending.early.insert(position);
            }
        }
    }

    /// Sends a bookie the unconfirmed entries that it has not acknowledged.
    fn resend(&self, ctx: &mut Context, connections: &mut Connections, position: usize) {
        let bookie = self.fragment.ensemble[position];
        for (entry, pending) in (self.confirmed + 1..).zip(&self.pending) {
            if write_set(self.quorum, entry)
                .without(pending.acks)
                .contains(position)
            {
                connections.add(ctx, self.channel, bookie, self.master_key, &pending.entry);
            }
        }
    }
}
