//! What one restore cannot keep, as its operator tells the model.

use crate::{Known, Log};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

const NEWER_LOST_ON_APACHE: Known = Known::exception(
    "NewerLostOnApache",
    "Apache's bookies do not say whose ledgers they have. A restore loses those that were created or moved after the backup.",
);

const LOST_WITH_BOOKIES: Known = Known::exception(
    "LostWithBookies",
    "Entries whose ack quorum of bookies is lost are gone. `accept-restore` names their ledger, or says that it cannot know of those without a successor.",
);

const NEWER_LOG_OFFLOADED: Known = Known::exception(
    "NewerLogOffloaded",
    "Only a ledger on the bookies shows a log that is newer than the backup. If all were offloaded, its objects stay in the bucket, and no topic finds them.",
);

/// What a restore may have lost. It must keep everything else.
#[derive(Clone, Debug, Default)]
pub struct RestoreLosses {
    /// The topics that were created after the backup, and of which the bookies show no trace.
    pub lost_topics: BTreeSet<usize>,
    /// The ledgers whose entries cannot all be found.
    pub ledgers: Vec<LostLedger>,
    /// When coordinators stored their state in the metadata store after the backup, and not in a ledger.
    pub coordinator_writes: Vec<Duration>,
    /// The same for subscriptions, and their writes to ledgers that are lost.
    pub cursor_writes: Vec<CursorWrite>,
    /// The ledgers that no key of the backup lists.
    pub newer_ledgers: BTreeSet<u64>,
    /// Whether brokers kept running through the rollback.
    pub is_live: bool,
    /// The first ledger id after a cluster's restore.
    pub next_ledger: Option<u64>,
    /// Set if a standalone broker's whole disk has gone back: the ledger ids that it had used since.
    pub reused_ledgers: Option<Range<u64>>,
}

/// A write of a cursor that a restore takes back.
#[derive(Clone, Debug)]
pub struct CursorWrite {
    /// The subscription's log.
    pub log: Log,
    /// Its name.
    pub name: String,
    /// When it was made, at the latest.
    pub at: Duration,
}

/// A ledger that a restore loses, wholly or from some entry on.
#[derive(Clone, Copy, Debug)]
pub struct LostLedger {
    /// The ledger id.
    pub id: u64,
    /// What it held.
    pub contents: LedgerContents,
    /// Why it is lost.
    pub cause: LossCause,
}

/// What a ledger holds, as far as its loss can break a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerContents {
    /// A log's entries.
    Messages(Log),
    /// The entries of the dead-letter topic.
    DeadLetters,
    /// A version of the dead-letter topic's schema.
    DeadLetterSchema,
    /// A log's compacted view.
    Table(Log),
    /// A version of this topic's schema.
    Schema(usize),
    /// The records of a coordinator, or a log's records of transactions.
    Transactions,
}

/// Why a restore cannot keep a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// It is on Apache's bookies, and the backup does not say on which.
    Unlabelled,
    /// An ack quorum of its bookies is lost, and the report names it.
    Reported,
    /// An ack quorum of its bookies is lost, and the backup does not say which they were.
    Newer,
    /// Its log is newer than the backup, and has offloaded and deleted all its ledgers.
    Offloaded,
}

impl LossCause {
    pub(super) fn known(self) -> Known {
        match self {
            LossCause::Unlabelled => NEWER_LOST_ON_APACHE,
            LossCause::Reported | LossCause::Newer => LOST_WITH_BOOKIES,
            LossCause::Offloaded => NEWER_LOG_OFFLOADED,
        }
    }
}
