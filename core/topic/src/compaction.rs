//! Starts compactions, on request or by the threshold, and runs their rounds.

pub(crate) mod baseline;
pub(crate) mod stats;

use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_compaction::{Log, Outcome, Round, TombstoneRetention};
use hulse_events::compaction::{CompactedLedger, CompactionRequest};
use hulse_events::log::OpId;
use hulse_events::{LogReply, LogRequest};
use hulse_model::{Instant, Position};
use hulse_warnings::{Code, Warning};
use stats::CompactionStats;

const DISK_FULL: &str = "the broker's disk is nearly full";

/// A topic's compaction activity. It takes one word while there is none.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    activity: Option<Box<Activity>>,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is boxed")]
enum Activity {
    /// The threshold is exceeded, and a compaction starts then.
    Due(Instant),
    /// Rounds follow each other until the horizon is at `until`.
    Running {
        round: Round,
        until: Position,
        retention: TombstoneRetention,
    },
}

impl Log for Context<'_> {
    fn now(&self) -> Instant {
        self.now.instant
    }

    fn send(&mut self, build: impl FnOnce(OpId) -> LogRequest) -> OpId {
        let op_id = self.next_op_id();
        self.send_log_request(build(op_id));
        op_id
    }
}

impl Compaction {
    /// Whether a compaction is due or running.
    pub fn is_active(&self) -> bool {
        self.activity.is_some()
    }

    pub fn is_running(&self) -> bool {
        self.round().is_some()
    }

    fn round(&self) -> Option<&Round> {
        match self.activity.as_deref()? {
            Activity::Running { round, .. } => Some(round),
            Activity::Due(_) => None,
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        match self.activity.as_deref()? {
            Activity::Running { round, .. } => round.next_deadline(),
            Activity::Due(at) => Some(*at),
        }
    }

    /// Schedules a compaction if the threshold is exceeded, or cancels one if it no longer is.
    pub fn check_threshold(&mut self, ledgers: &Ledgers, ctx: &Context<'_>) {
        let settings = &ctx.config.settings.compaction;
        let is_exceeded = || {
            let ranges = ledgers.entry_ranges();
            let bytes = ledgers.sizes().bytes_after(ledgers.horizon(), ranges);
            bytes > settings.threshold_bytes
        };
        if self.is_running() {
            return;
        }
        if !ctx.config.has_compaction_threshold() || !is_exceeded() {
            self.activity = None;
        } else if self.activity.is_none() {
            let at = ctx.now.instant.after(settings.check_interval);
            self.activity = Some(Box::new(Activity::Due(at)));
        }
    }

    /// Starts compacting all entries that consumers can read now. Some cursor needs the tombstones after
    /// `needed_after`.
    pub fn start(
        &mut self,
        ledgers: &Ledgers,
        needed_after: Option<Position>,
        ctx: &mut Context<'_>,
    ) {
        let now = ctx.now.wall;
        stats_of(ctx).on_started(now);
        let until = ledgers.last_readable().unwrap_or(Position::EARLIEST);
        let retention = TombstoneRetention { needed_after, now };
        self.start_round(ledgers.compacted().copied(), until, retention, ctx);
    }

    fn start_round(
        &mut self,
        previous: Option<CompactedLedger>,
        until: Position,
        retention: TombstoneRetention,
        ctx: &mut Context<'_>,
    ) {
        self.activity = None;
        let horizon = previous.map_or(Position::EARLIEST, |previous| previous.summary.horizon);
        if until <= horizon {
            let now = ctx.now.wall;
            return stats_of(ctx).on_succeeded(now);
        }
        if ctx.config.disk_is_full {
            return report_failure(DISK_FULL, ctx);
        }
        let settings = &ctx.config.settings;
        let round = Round::start(previous, until, settings.compaction, retention, ctx);
        self.activity = Some(Box::new(Activity::Running {
            round,
            until,
            retention,
        }));
    }

    pub fn awaits(&self, reply: &LogReply) -> bool {
        self.round().is_some_and(|round| round.awaits(reply))
    }

    /// Handles a reply that it [awaits](Self::awaits). Returns the new compacted ledger, if any.
    pub fn handle_reply(
        &mut self,
        reply: LogReply,
        ctx: &mut Context<'_>,
    ) -> Option<CompactedLedger> {
        self.drive(ctx, |round, ctx| round.handle_reply(reply, ctx))
    }

    /// `needed_after` is asked only if a compaction [starts](Self::start).
    pub fn handle_timeout(
        &mut self,
        ledgers: &Ledgers,
        needed_after: impl FnOnce() -> Option<Position>,
        ctx: &mut Context<'_>,
    ) {
        if self.next_deadline().is_none_or(|at| at > ctx.now.instant) {
            return;
        }
        match self.round() {
            None => self.start(ledgers, needed_after(), ctx),
            Some(round) if ctx.config.disk_is_full && !round.is_committing() => {
                self.abort(DISK_FULL, ctx)
            }
            Some(_) => drop(self.drive(ctx, Round::handle_timeout)),
        }
    }

    fn drive<'a>(
        &mut self,
        ctx: &mut Context<'a>,
        input: impl FnOnce(&mut Round, &mut Context<'a>) -> Option<Outcome>,
    ) -> Option<CompactedLedger> {
        let Activity::Running {
            round,
            until,
            retention,
        } = self.activity.as_deref_mut()?
        else {
            return None;
        };
        let (until, retention) = (*until, *retention);
        let outcome = input(round, ctx);
        let work = round.take_stats();
        stats_of(ctx).add(&work);
        if work.keyless > 0 {
            ctx.raise(Warning::new(Code::KeylessCompaction).count(work.keyless));
        }
        match outcome? {
            Outcome::Committed(compacted) => {
                self.start_round(Some(compacted), until, retention, ctx);
                Some(compacted)
            }
            Outcome::Failed(reason) => {
                self.abort(&reason, ctx);
                None
            }
        }
    }

    fn abort(&mut self, reason: &str, ctx: &mut Context<'_>) {
        ctx.send_log_request(LogRequest::Compaction(CompactionRequest::Abort));
        self.stop(reason, ctx);
    }

    /// Ends all activity without telling the log.
    pub fn stop(&mut self, reason: &str, ctx: &mut Context<'_>) {
        if self.is_running() {
            report_failure(reason, ctx);
        }
        self.activity = None;
    }
}

fn stats_of<'a>(ctx: &'a mut Context<'_>) -> &'a mut CompactionStats {
    ctx.shared.compaction.get_or_insert_default()
}

fn report_failure(reason: &str, ctx: &mut Context<'_>) {
    let now = ctx.now.wall;
    stats_of(ctx).on_failed(reason, now);
    ctx.report(format!("{}: compaction failed: {reason}", ctx.config.name));
}
