//! Creates a ledger: chooses an ensemble, takes an id from BookKeeper's id generator, checks that
//! the id is unused and writes the metadata.
//!
//! An id is the number of a sequential key, so ids grow across all clients. Each generator has 31
//! bits. When the first is used up, or a restore is accepted, numbered ones follow, whose number is
//! the id's high 32 bits.

use std::sync::Arc;

use bytes::Bytes;
use hulse_bookkeeper_wire::metadata;
use hulse_model::OpId;
use hulse_model::ledger::{LedgerError, Quorum};
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply};
use hulse_model::paths::ledgers::{long_ids, short_ids};
use hulse_model::paths::local_policies;

use crate::affinity::{Affinity, namespace_of};
use crate::bookies::BookieIndex;
use crate::connections::{Connections, Failure};
use crate::context::{Caller, Context, ledger_error};
use crate::id_check::{IdCheck, Verdict};
use crate::ledger::{Ledger, Update};
use crate::placement;
use crate::schedule::check_quorum;

const GENERATOR_PREFIX: &str = "HOB-";
const ID_PREFIX: &str = "/ID-";

/// What a client knows about ledger ids.
#[derive(Debug, Default)]
pub(crate) struct Ids {
    /// The generator that is known to exist.
    generator: Option<i64>,
    /// The highest id that this client has taken.
    highest: Option<i64>,
}

/// How a creation ends.
pub(crate) enum Created {
    Ledger(Arc<Ledger>),
    Failed(LedgerError),
    /// The evidence that the id was given out before.
    IdReused(String),
}

#[derive(Debug)]
enum Step {
    ReadingAffinity,
    ListingGenerators,
    /// The parent of the sequential keys must be persistent: removing it would reset the ids.
    CreatingGenerator(i64),
    TakingId(i64),
    Checking(IdCheck),
    Writing(Update),
}

#[derive(Debug)]
pub(crate) struct Create {
    op_id: OpId,
    quorum: Quorum,
    affinity: Affinity,
    ensemble: Vec<BookieIndex>,
    custom: Vec<(String, Vec<u8>)>,
    /// Tells this request's metadata from another client's.
    token: i64,
    /// The highest id taken before this request.
    earlier: Option<i64>,
    step: Step,
}

impl Create {
    pub(crate) fn start(
        ctx: &mut Context,
        ids: &Ids,
        op_id: OpId,
        quorum: Option<Quorum>,
        custom: Vec<(String, Vec<u8>)>,
    ) -> Result<Create, String> {
        let quorum = quorum.unwrap_or(ctx.settings.default_quorum);
        check_quorum(quorum)?;
        let has_groups = ctx.bookies.iter().any(|(_, it)| !it.groups().is_empty());
        let mut create = Create {
            op_id,
            quorum,
            affinity: ctx.settings.affinity.clone(),
            ensemble: Vec::new(),
            custom,
            token: 0,
            earlier: ids.highest,
            step: Step::ReadingAffinity,
        };
        match namespace_of(&create.custom).filter(|_| has_groups) {
            Some(namespace) => ctx.get(Caller::Create(op_id), local_policies(&namespace)),
            None => create.place(ctx, &[])?,
        }
        Ok(create)
    }

    /// Chooses the ensemble, given the namespace's local policies.
    fn place(&mut self, ctx: &mut Context, policies: &[u8]) -> Result<(), String> {
        let unreadable = |error| format!("the namespace's local policies are invalid: {error}");
        if !policies.is_empty()
            && let Some(own) = Affinity::of_policies(policies).map_err(unreadable)?
        {
            self.affinity = own;
        }
        self.custom.extend(self.affinity.to_metadata());
        self.ensemble = placement::new_ensemble(ctx, self.quorum, &self.affinity)?;
        self.token = (ctx.rng.next_u64() >> 1).cast_signed();
        ctx.children(
            Caller::Create(self.op_id),
            long_ids(&ctx.settings.ledgers_root),
        );
        self.step = Step::ListingGenerators;
        Ok(())
    }

    /// Returns the outcome once there is one.
    pub(crate) fn on_reply(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        ids: &mut Ids,
        reply: MetadataReply,
    ) -> Option<Created> {
        match (&self.step, reply) {
            (Step::ReadingAffinity, MetadataReply::Got { result, .. }) => {
                let placed = result
                    .map_err(|error| ledger_error(&error))
                    .and_then(|found| {
                        let policies = found.map(|(value, _)| value).unwrap_or_default();
                        self.place(ctx, &policies).map_err(LedgerError::Io)
                    });
                return placed.err().map(Created::Failed);
            }
            (Step::Writing(update), reply) => {
                return Some(match update.on_reply(ctx, reply)? {
                    Ok(ledger) if ledger.metadata().c_token == Some(self.token) => {
                        Created::Ledger(ledger)
                    }
                    Ok(ledger) => Created::Failed(LedgerError::Io(format!(
                        "ledger {} already exists: the id generator is behind the ledgers",
                        ledger.id
                    ))),
                    Err(error) => Created::Failed(error),
                });
            }
            (
                _,
                MetadataReply::Children {
                    result: Ok(names), ..
                },
            ) => match generator_number(&names) {
                high if ids.generator == Some(high) => self.take_id(ctx, high),
                high => self.create_generator(ctx, high),
            },
            (
                &Step::CreatingGenerator(high),
                MetadataReply::Put {
                    result: Ok(_) | Err(MetadataError::BadVersion(..)),
                    ..
                },
            ) => {
                ids.generator = Some(high);
                self.take_id(ctx, high);
            }
            (
                &Step::TakingId(high),
                MetadataReply::Put {
                    result: Ok((path, stat)),
                    ..
                },
            ) => {
                let low = path
                    .rsplit_once(ID_PREFIX)
                    .and_then(|(_, low)| low.parse::<i64>().ok());
                let Some(low) = low else {
                    let text = format!("{path} is not a ledger id");
                    return Some(Created::Failed(LedgerError::Io(text)));
                };
                if stat.ephemeral {
                    ctx.delete(Caller::Ignored, path);
                }
                match (0..i64::from(i32::MAX)).contains(&low) {
                    true => return self.check(ctx, connections, ids, high << 32 | low),
                    false => self.create_generator(ctx, high + 1),
                }
            }
            (
                _,
                MetadataReply::Put {
                    result: Err(error), ..
                }
                | MetadataReply::Children {
                    result: Err(error), ..
                },
            ) => return Some(Created::Failed(ledger_error(&error))),
            _ => unreachable!("Invariant: a reply has the kind of its request"),
        }
        None
    }

    /// Takes a bookie's answer about the last entry of `ledger`.
    pub(crate) fn on_answer(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        (bookie, ledger): (BookieIndex, i64),
        result: &Result<Bytes, Failure>,
    ) -> Option<Created> {
        match &mut self.step {
            Step::Checking(check) if check.ledger() == ledger => {
                let verdict = check.on_answer(ctx, connections, bookie, result)?;
                self.on_verdict(ctx, ledger, verdict)
            }
            _ => None,
        }
    }

    pub(crate) fn on_timer(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
    ) -> Option<Created> {
        let Step::Checking(check) = &mut self.step else {
            return None;
        };
        check.avoid_unresponsive(ctx, connections);
        let (ledger, verdict) = (check.ledger(), check.verdict(ctx)?);
        self.on_verdict(ctx, ledger, verdict)
    }

    fn create_generator(&mut self, ctx: &mut Context, high: i64) {
        let path = generator_path(&ctx.settings.ledgers_root, high);
        let (caller, kind) = (Caller::Create(self.op_id), KeyKind::Persistent);
        ctx.put(caller, path, Bytes::new(), Expect::Absent, kind);
        self.step = Step::CreatingGenerator(high);
    }

    fn take_id(&mut self, ctx: &mut Context, high: i64) {
        let path = generator_path(&ctx.settings.ledgers_root, high) + ID_PREFIX;
        let (caller, kind) = (Caller::Create(self.op_id), KeyKind::SequenceNumber);
        ctx.put(caller, path, Bytes::new(), Expect::Absent, kind);
        self.step = Step::TakingId(high);
    }

    fn check(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        ids: &mut Ids,
        ledger: i64,
    ) -> Option<Created> {
        if let Some(earlier) = self.earlier.filter(|earlier| ledger <= *earlier) {
            let text = format!("a broker was given the ledger id {ledger} after {earlier}");
            return Some(Created::IdReused(text));
        }
        ids.highest = ids.highest.max(Some(ledger));
        let (key, ensemble) = ((self.op_id, ledger), std::mem::take(&mut self.ensemble));
        let affinity = std::mem::take(&mut self.affinity);
        let check = IdCheck::start(ctx, connections, key, self.quorum, affinity, ensemble);
        self.step = Step::Checking(check);
        None
    }

    fn on_verdict(&mut self, ctx: &mut Context, ledger: i64, verdict: Verdict) -> Option<Created> {
        let ensemble = match verdict {
            Verdict::Unused(ensemble) => ensemble,
            Verdict::Used(evidence) => return Some(Created::IdReused(evidence)),
            Verdict::Unknown(text) => return Some(Created::Failed(LedgerError::Io(text))),
        };
        let mut metadata = metadata::open_ledger(
            self.quorum,
            ctx.bookies.ids(&ensemble),
            ctx.settings.digest_type,
            &ctx.settings.password,
            std::mem::take(&mut self.custom),
        );
        metadata.ctime = Some(ctx.now.wall.0.cast_signed());
        metadata.c_token = Some(self.token);
        let caller = Caller::Create(self.op_id);
        self.step = Step::Writing(Update::start(ctx, caller, ledger, Expect::Absent, metadata));
        None
    }
}

/// The number of the generator in use, given the names below `idgen-long`.
#[must_use]
pub fn generator_number(names: &[String]) -> i64 {
    let number = |name: &String| name.strip_prefix(GENERATOR_PREFIX)?.parse::<u16>().ok();
    names.iter().filter_map(number).max().map_or(0, i64::from)
}

/// The parent of a generator's sequential keys.
#[must_use]
pub fn generator_path(root: &str, number: i64) -> String {
    match number {
        0 => short_ids(root),
        _ => format!("{}/{GENERATOR_PREFIX}{number:010}", long_ids(root)),
    }
}
