//! Asks bookies whether they already have entries under a new ledger's id. If one has, the id
//! generator has gone back, and the ledger would mix with an older one.
//!
//! The members of the ensemble are asked, and all bookies that cannot notice a restore themselves.
//! An ack quorum of the members must answer. The others get a short time, unless they are slow.

use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_model::ledger::Quorum;
use hulse_model::{Instant, OpId};

use crate::Affinity;
use crate::bookies::{BookieIndex, Mode};
use crate::connections::{Connections, Failure};
use crate::context::Context;
use crate::placement;

const GRACE_PERIOD: Duration = Duration::from_millis(100);

pub(crate) enum Verdict {
    /// The ensemble, in which bookies that have failed are replaced if possible.
    Unused(Vec<BookieIndex>),
    /// Which bookie has the ledger.
    Used(String),
    /// Why too few bookies have answered.
    Unknown(String),
}

#[derive(Debug)]
pub(crate) struct IdCheck {
    op_id: OpId,
    ledger: i64,
    quorum: Quorum,
    affinity: Affinity,
    ensemble: Vec<BookieIndex>,
    waiting: Vec<BookieIndex>,
    denied: Vec<BookieIndex>,
    failed: Vec<BookieIndex>,
    grace_end: Instant,
}

impl IdCheck {
    pub(crate) fn start(
        ctx: &mut Context,
        connections: &mut Connections,
        (op_id, ledger): (OpId, i64),
        quorum: Quorum,
        affinity: Affinity,
        ensemble: Vec<BookieIndex>,
    ) -> IdCheck {
        let now = ctx.now.instant;
        let asked = ctx.bookies.iter().filter(|(index, bookie)| {
            let is_unaware = bookie.identity().is_none();
            let is_asked = ensemble.contains(index) || is_unaware && !bookie.is_slow(now);
            is_asked && bookie.mode() != Mode::Unregistered
        });
        let waiting: Vec<BookieIndex> = asked.map(|(index, _)| index).collect();
        for bookie in &waiting {
            connections.read(ctx, *bookie, (ledger, LAST_ENTRY), op_id);
        }
        IdCheck {
            op_id,
            ledger,
            quorum,
            affinity,
            ensemble,
            waiting,
            denied: Vec::new(),
            failed: Vec::new(),
            grace_end: now.after(GRACE_PERIOD),
        }
    }

    pub(crate) fn ledger(&self) -> i64 {
        self.ledger
    }

    pub(crate) fn on_answer(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        bookie: BookieIndex,
        result: &Result<Bytes, Failure>,
    ) -> Option<Verdict> {
        self.waiting.retain(|it| *it != bookie);
        match result {
            Ok(_) => {
                let (id, ledger) = (ctx.bookies[bookie].id(), self.ledger);
                let text = format!("bookie {id} already has entries of the new ledger {ledger}");
                return Some(Verdict::Used(text));
            }
            Err(Failure::Absent) => self.denied.push(bookie),
            Err(_) => {
                self.failed.push(bookie);
                self.replace(ctx, connections, bookie);
            }
        }
        self.verdict(ctx)
    }

    /// Replaces the members that have not answered and are unresponsive, if there are others.
    pub(crate) fn avoid_unresponsive(&mut self, ctx: &mut Context, connections: &mut Connections) {
        for bookie in self.waiting.clone() {
            if ctx.bookies[bookie].is_unresponsive() {
                self.replace(ctx, connections, bookie);
            }
        }
    }

    fn replace(&mut self, ctx: &mut Context, connections: &mut Connections, failed: BookieIndex) {
        let Some(position) = self.ensemble.iter().position(|it| *it == failed) else {
            return;
        };
        // Bookies after the ensemble's positions are only excluded.
        let taken = [&self.ensemble[..], &self.failed].concat();
        if let Some(bookie) =
            placement::replacement(ctx, self.quorum, &self.affinity, &taken, position)
        {
            self.ensemble[position] = bookie;
            if !self.waiting.contains(&bookie) && !self.denied.contains(&bookie) {
                self.waiting.push(bookie);
                connections.read(ctx, bookie, (self.ledger, LAST_ENTRY), self.op_id);
            }
        }
    }

    /// `None` while more answers are needed.
    pub(crate) fn verdict(&mut self, ctx: &mut Context) -> Option<Verdict> {
        let now = ctx.now.instant;
        let denials = self.ensemble.iter().filter(|it| self.denied.contains(it));
        if denials.count() < self.quorum.ack as usize {
            let is_hopeless = !self.ensemble.iter().any(|it| self.waiting.contains(it));
            return is_hopeless.then(|| {
                Verdict::Unknown(format!(
                    "not enough bookies: an ack quorum of {} does not answer ({})",
                    self.quorum.ack,
                    ctx.bookies.describe_errors(self.failed.iter().copied())
                ))
            });
        }
        let is_slow = |bookie: &BookieIndex| ctx.bookies[*bookie].is_slow(now);
        if !self.waiting.iter().all(is_slow) {
            if now < self.grace_end {
                return None;
            }
            (self.waiting.iter()).for_each(|bookie| ctx.bookies[*bookie].mark_slow(now));
        }
        Some(Verdict::Unused(std::mem::take(&mut self.ensemble)))
    }
}
