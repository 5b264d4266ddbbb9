//! Marks a ledger as under-replicated when a bookie returns a bad copy, so that auto-recovery
//! repairs it. A report that fails is not repeated until the damage is seen again.

use std::collections::BTreeSet;
use std::time::Duration;

use hulse_bookkeeper_wire::recovery_keys::{extend_mark, mark_path};
use hulse_model::Instant;
use hulse_model::metadata::{Expect, KeyKind, MetadataReply};

use crate::bookies::BookieIndex;
use crate::context::{Caller, Context};

/// A bookie's copy of a ledger is reported once in this time.
const PERIOD: Duration = Duration::from_secs(60);
const REPORTS_PER_PERIOD: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct DamageReports {
    reported: BTreeSet<(i64, BookieIndex)>,
    period_end: Instant,
}

impl DamageReports {
    pub(crate) fn report(&mut self, ctx: &mut Context, ledger: i64, bookie: BookieIndex) {
        if ctx.now.instant >= self.period_end {
            self.period_end = ctx.now.instant.after(PERIOD);
            self.reported.clear();
        }
        if self.reported.len() < REPORTS_PER_PERIOD && self.reported.insert((ledger, bookie)) {
            let id = ctx.bookies[bookie].id();
            tracing::warn!("bookie {id} has a bad copy of ledger {ledger}; marking it for repair");
            let path = mark_path(&ctx.settings.ledgers_root, ledger);
            ctx.get(Caller::Damage(ledger, bookie), path);
        }
    }

    /// Adds the bookie to the mark that was read.
    pub(crate) fn on_mark(
        &mut self,
        ctx: &mut Context,
        (ledger, bookie): (i64, BookieIndex),
        reply: MetadataReply,
    ) {
        match reply {
            MetadataReply::Got {
                path,
                result: Ok(found),
                ..
            } => {
                let (old, stat) = found.unzip();
                let expect = stat.map_or(Expect::Absent, |stat| Expect::Version(stat.version));
                let bookies = ctx.bookies.ids(&[bookie]);
                let value = extend_mark(&old.unwrap_or_default(), &bookies, ctx.now.wall.0);
                let caller = Caller::Damage(ledger, bookie);
                ctx.put(caller, path, value, expect, KeyKind::Persistent);
            }
            MetadataReply::Put { result: Ok(_), .. } => {}
            _ => _ = self.reported.remove(&(ledger, bookie)),
        }
    }
}
