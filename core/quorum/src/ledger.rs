//! One version of a ledger's metadata, validated and ready for use.

use std::sync::Arc;

use bytes::Bytes;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat, Segment, State};
use hulse_bookkeeper_wire::{Digester, EntryHeader, MasterKey};
use hulse_model::ledger::{LedgerError, Quorum};
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply};

use crate::bookies::{BookieIndex, Bookies};
use crate::context::{Caller, Context, ledger_error};
use crate::schedule::check_quorum;

/// The ensemble of the entries from `first` up to the next fragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fragment {
    pub(crate) first: i64,
    pub(crate) ensemble: Vec<BookieIndex>,
}

impl Fragment {
    pub(crate) fn position(&self, bookie: BookieIndex) -> Option<usize> {
        self.ensemble.iter().position(|member| *member == bookie)
    }

    /// Makes this the last fragment in `metadata`, replacing one that starts at the same entry.
    pub(crate) fn apply(&self, bookies: &Bookies, metadata: &mut LedgerMetadataFormat) {
        let segments = &mut metadata.segment;
        segments.retain(|segment| segment.first_entry_id < self.first);
        segments.push(Segment {
            ensemble_member: bookies.ids(&self.ensemble),
            first_entry_id: self.first,
        });
    }
}

#[derive(Debug)]
pub(crate) struct Ledger {
    pub(crate) id: i64,
    pub(crate) version: i64,
    /// A broker has two open ledgers for each topic, and the decoded form is four times as large.
    encoded: Box<[u8]>,
    is_open: bool,
    end: Option<(i64, u64)>,
    pub(crate) quorum: Quorum,
    pub(crate) digester: Digester,
    pub(crate) master_key: MasterKey,
    /// Sorted. The first starts at entry 0.
    fragments: Box<[Fragment]>,
}

impl Ledger {
    pub(crate) fn new(
        ctx: &mut Context,
        id: i64,
        version: i64,
        encoded: &[u8],
    ) -> Result<Arc<Ledger>, LedgerError> {
        let metadata = metadata::decode(encoded).map_err(|text| invalid(id, &text))?;
        let quorum = metadata::quorum(&metadata);
        check_quorum(quorum).map_err(|text| invalid(id, &text))?;
        let digest_type = metadata::digest_type(&metadata);
        let digest_type = digest_type.ok_or_else(|| invalid(id, "unknown digest type"))?;
        State::try_from(metadata.state).map_err(|_| invalid(id, "unknown state"))?;
        let mut fragments: Vec<Fragment> = Vec::with_capacity(metadata.segment.len());
        for segment in &metadata.segment {
            let members = segment.ensemble_member.iter();
            let ensemble: Vec<_> = members.map(|member| ctx.bookies.intern(member)).collect();
            let repeats = (1..ensemble.len()).any(|at| ensemble[..at].contains(&ensemble[at]));
            let first = segment.first_entry_id;
            let is_in_order = fragments
                .last()
                .map_or(first == 0, |last| last.first < first);
            if ensemble.len() != quorum.ensemble as usize || repeats || !is_in_order {
                return Err(invalid(id, &format!("bad ensemble at entry {first}")));
            }
            fragments.push(Fragment { first, ensemble });
        }
        if fragments.is_empty() {
            return Err(invalid(id, "no ensemble"));
        }
        let password = metadata.password.as_ref().unwrap_or(&ctx.settings.password);
        Ok(Arc::new(Ledger {
            id,
            version,
            quorum,
            digester: Digester::new(digest_type, password),
            master_key: MasterKey::new(password),
            fragments: fragments.into(),
            encoded: encoded.into(),
            is_open: metadata.state() == State::Open,
            end: metadata::sealed_end(&metadata),
        }))
    }

    pub(crate) fn metadata(&self) -> LedgerMetadataFormat {
        metadata::decode(&self.encoded).expect("Invariant: it was decoded before")
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// The last entry and the length, if the ledger is closed.
    pub(crate) fn end(&self) -> Option<(i64, u64)> {
        self.end
    }

    pub(crate) fn fragment_of(&self, entry: i64) -> &Fragment {
        let after = self
            .fragments
            .partition_point(|fragment| fragment.first <= entry);
        &self.fragments[after.saturating_sub(1)]
    }

    pub(crate) fn last_fragment(&self) -> &Fragment {
        self.fragment_of(i64::MAX)
    }

    /// The header and payload of a bookie's copy of `entry` (`None`: any entry), if it is intact.
    pub(crate) fn verify(&self, entry: Option<i64>, stored: Bytes) -> Option<(EntryHeader, Bytes)> {
        self.digester.verify(stored).filter(|(header, _)| {
            header.ledger == self.id && entry.is_none_or(|entry| header.entry == entry)
        })
    }
}

fn invalid(ledger: i64, text: &str) -> LedgerError {
    LedgerError::Io(format!(
        "the metadata of ledger {ledger} is invalid: {text}"
    ))
}

/// The result of reading a ledger's metadata. A missing key is `NoSuchLedger`.
pub(crate) type Loaded = Result<Arc<Ledger>, LedgerError>;

pub(crate) fn load(ctx: &mut Context, caller: Caller, ledger: i64) {
    ctx.get(caller, ctx.ledger_path(ledger));
}

/// Interprets the reply to [`load`].
pub(crate) fn on_loaded(ctx: &mut Context, id: i64, reply: MetadataReply) -> Loaded {
    let MetadataReply::Got { result, .. } = reply else {
        unreachable!("Invariant: a reply has the kind of its request");
    };
    let found = result.map_err(|error| ledger_error(&error))?;
    let (value, stat) = found.ok_or(LedgerError::NoSuchLedger(id))?;
    Ledger::new(ctx, id, stat.version, &value)
}

/// A compare-and-set of a ledger's metadata. After a conflict it reads the metadata, so it always
/// ends with the stored version, which the caller inspects to see whether its change is there.
#[derive(Debug)]
pub(crate) struct Update {
    caller: Caller,
    ledger: i64,
    value: Bytes,
}

impl Update {
    pub(crate) fn start(
        ctx: &mut Context,
        caller: Caller,
        ledger: i64,
        expect: Expect,
        metadata: LedgerMetadataFormat,
    ) -> Update {
        let (path, value) = (ctx.ledger_path(ledger), metadata::encode(&metadata));
        ctx.put(caller, path, value.clone(), expect, KeyKind::Persistent);
        Update {
            caller,
            ledger,
            value,
        }
    }

    /// Returns `None` if another reply will follow. After an error the write may still take effect.
    pub(crate) fn on_reply(&self, ctx: &mut Context, reply: MetadataReply) -> Option<Loaded> {
        let MetadataReply::Put { result, .. } = reply else {
            return Some(on_loaded(ctx, self.ledger, reply));
        };
        match result {
            Ok((_, stat)) => Some(Ledger::new(ctx, self.ledger, stat.version, &self.value)),
            Err(MetadataError::BadVersion(..)) => {
                load(ctx, self.caller, self.ledger);
                None
            }
            Err(error) => Some(Err(ledger_error(&error))),
        }
    }
}
