//! Finds the entries that a size quota evicts.
//!
//! The log knows only the size of each ledger, so the size of a backlog is an estimate from the average
//! entry. That must not decide which messages are lost: a few large entries would count against the many
//! small ones after them. So whole ledgers go by their size, and a part of a ledger is read.
//!
//! ```text
//!           │ ledger 1        │ ledger 2 │ ledger 3        │ ledger 4 │
//!                 ▲ start                       ▲ cut
//!            read                         read  └── 90% of the quota ─┘
//! ```
//!
//! The first part is read only if the later ledgers are within the quota by themselves.

use super::BacklogManager;
use super::quota::eviction_target;
use crate::context::{Context, PendingOp};
use crate::ledgers::Ledgers;
use hulse_events::{BacklogQuotaPolicy, LogError, LogRequest, StoredEntry};
use hulse_model::Position;

const READ_ENTRIES_MAX: u32 = 1000;
const READ_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The first entries of a ledger, and their size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    last: Position,
    bytes: u64,
}

impl Prefix {
    fn empty(ledger: i64) -> Prefix {
        Prefix {
            last: Position::new(ledger, -1),
            bytes: 0,
        }
    }

    pub fn last(&self) -> Position {
        self.last
    }

    /// The size of all later entries of the log.
    pub fn bytes_after(&self, ledgers: &Ledgers) -> u64 {
        let sizes = ledgers.sizes();
        let with_prefix = sizes.bytes_from_ledger(self.last.ledger);
        // Its ledger may have been trimmed.
        let later_ledgers = sizes.bytes_after_ledger(self.last.ledger);
        with_prefix.saturating_sub(self.bytes).max(later_ledgers)
    }
}

#[derive(Clone, Copy, Debug)]
enum Goal {
    /// The size of the entries up to the start of the backlog.
    Start(Position),
    /// The shortest prefix with at least `surplus` bytes. `backlog` is for the log message.
    Cut { surplus: u64, backlog: u64 },
}

/// A scan of one ledger in progress.
#[derive(Debug)]
pub(crate) struct SizeScan {
    limit: u64,
    goal: Goal,
    read: Prefix,
}

impl SizeScan {
    fn is_done(&self) -> bool {
        match self.goal {
            Goal::Start(start) => self.read.last >= start,
            Goal::Cut { surplus, .. } => self.read.bytes >= surplus,
        }
    }
}

impl BacklogManager<'_> {
    /// Acknowledges the oldest entries until the backlog is at 90% of the quota, if it has really reached it.
    pub(super) fn evict_by_size(&mut self, limit: u64, ctx: &mut Context<'_>) {
        let Some(start) = self.view().quota_start() else {
            return;
        };
        let mut pending = ctx.in_flight.pending_ops.values();
        if pending.any(|op| matches!(op, PendingOp::SizeScan(_))) {
            return;
        }
        if self.ledgers.sizes().bytes_after_ledger(start.ledger) >= limit {
            let estimate = self.view().bytes_after(start);
            return self.find_cut(limit, estimate, ctx);
        }
        self.begin_scan(start.ledger, limit, Goal::Start(start), ctx);
    }

    fn find_cut(&mut self, limit: u64, backlog: u64, ctx: &mut Context<'_>) {
        if let Some((ledger, surplus)) = self.ledgers.sizes().surplus_over(eviction_target(limit)) {
            self.begin_scan(ledger, limit, Goal::Cut { surplus, backlog }, ctx);
        }
    }

    /// Continues after the previous scan if that has not passed the goal, so that an entry is read once.
    fn begin_scan(&mut self, ledger: i64, limit: u64, goal: Goal, ctx: &mut Context<'_>) {
        let mut read = Prefix::empty(ledger);
        if let Some(known) = self.state.scanned.as_deref()
            && known.last.ledger == ledger
        {
            let is_before_goal = match goal {
                Goal::Start(start) => known.last <= start,
                Goal::Cut { surplus, .. } => known.bytes <= surplus,
            };
            if is_before_goal {
                read = *known;
            }
        }
        self.continue_scan(Box::new(SizeScan { limit, goal, read }), ctx);
    }

    fn continue_scan(&mut self, scan: Box<SizeScan>, ctx: &mut Context<'_>) {
        let Position { ledger, entry } = scan.read.last;
        let last_entry = self.ledgers.entry_ranges().last_of(ledger).unwrap_or(-1);
        if scan.is_done() || entry >= last_entry {
            return self.finish_scan(&scan, ctx);
        }
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::SizeScan(scan));
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from: Position::new(ledger, entry + 1),
            until: Position::new(ledger, last_entry),
            entries_max: READ_ENTRIES_MAX,
            bytes_max: READ_BYTES_MAX,
        });
    }

    /// Continues the scan. If it cannot, only the entries that it has passed are evicted, and the next check
    /// goes on from there. So an unreadable entry keeps at most its own ledger beyond the quota.
    pub(crate) fn on_size_scan_read(
        &mut self,
        mut scan: Box<SizeScan>,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ctx: &mut Context<'_>,
    ) {
        let quota = self.config.settings.backlog_bytes;
        if quota.limit != Some(scan.limit)
            || quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction
        {
            return;
        }
        let read_before = scan.read.last;
        for entry in result.unwrap_or_default() {
            if scan.is_done() {
                break;
            }
            scan.read = Prefix {
                last: entry.position,
                bytes: scan.read.bytes + entry.body.len() as u64,
            };
        }
        // Without the size of an entry that was given up, all later sums of its ledger would be wrong.
        let has_progressed = scan.read.last > read_before;
        if has_progressed && damaged.is_empty() {
            return self.continue_scan(scan, ctx);
        }
        if let Goal::Cut { backlog, .. } = scan.goal {
            self.evict_surplus(read_before, backlog, scan.limit, ctx);
        }
    }

    fn finish_scan(&mut self, scan: &SizeScan, ctx: &mut Context<'_>) {
        self.state.scanned = Some(Box::new(scan.read));
        match scan.goal {
            Goal::Start(_) => {
                let backlog = scan.read.bytes_after(self.ledgers);
                if backlog >= scan.limit {
                    self.find_cut(scan.limit, backlog, ctx);
                }
            }
            Goal::Cut { backlog, .. } => {
                self.evict_surplus(scan.read.last, backlog, scan.limit, ctx);
            }
        }
    }

    fn evict_surplus(&mut self, up_to: Position, backlog: u64, limit: u64, ctx: &mut Context<'_>) {
        let Some(up_to) = self.ledgers.entry_ranges().at_or_before(up_to) else {
            return;
        };
        if self.view().quota_start().is_some_and(|start| start < up_to) {
            ctx.shared.evictions.0 += 1;
            let reason = format!("the backlog was {backlog} bytes, the quota is {limit}");
            self.evict(self.subscriptions_in_range(..up_to), up_to, &reason, ctx);
        }
    }
}
