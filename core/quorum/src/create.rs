//! Creates a ledger: takes an id from BookKeeper's id generator, chooses an ensemble and writes the
//! metadata. No bookie is contacted.
//!
//! An id is the number of a sequential key, so ids grow across all clients. Each generator has 31
//! bits. When the first is used up, numbered ones follow, whose number is the id's high 32 bits.

use bytes::Bytes;
use hulse_bookkeeper_wire::metadata;
use hulse_model::OpId;
use hulse_model::ledger::{LedgerError, Quorum};
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply};
use hulse_model::paths::ledgers::{long_ids, short_ids};

use crate::bookies::BookieIndex;
use crate::context::{Caller, Context, ledger_error};
use crate::ledger::{Ledger, Loaded, Update};
use crate::placement;
use crate::schedule::check_quorum;

const GENERATOR_PREFIX: &str = "HOB-";
const ID_PREFIX: &str = "/ID-";

#[derive(Debug)]
enum Step {
    ListingGenerators,
    /// The parent of the sequential keys must be persistent: removing it would reset the ids.
    CreatingGenerator(i64),
    TakingId(i64),
    Writing(Update),
}

#[derive(Debug)]
pub(crate) struct Create {
    caller: Caller,
    quorum: Quorum,
    ensemble: Vec<BookieIndex>,
    custom: Vec<(String, Vec<u8>)>,
    /// Tells this request's metadata from another client's.
    token: i64,
    step: Step,
}

impl Create {
    pub(crate) fn start(
        ctx: &mut Context,
        op_id: OpId,
        quorum: Option<Quorum>,
        custom: Vec<(String, Vec<u8>)>,
    ) -> Result<Create, String> {
        let quorum = quorum.unwrap_or(ctx.settings.default_quorum);
        check_quorum(quorum)?;
        let ensemble = placement::new_ensemble(ctx, quorum)?;
        let caller = Caller::Create(op_id);
        ctx.children(caller, long_ids(&ctx.settings.ledgers_root));
        Ok(Create {
            caller,
            quorum,
            ensemble,
            custom,
            token: (ctx.rng.next_u64() >> 1).cast_signed(),
            step: Step::ListingGenerators,
        })
    }

    /// Returns the outcome once there is one. `generator` is the one known to exist.
    pub(crate) fn on_reply(
        &mut self,
        ctx: &mut Context,
        generator: &mut Option<i64>,
        reply: MetadataReply,
    ) -> Option<Loaded> {
        match (&self.step, reply) {
            (Step::Writing(update), reply) => {
                return Some(update.on_reply(ctx, reply)?.and_then(|ledger| {
                    self.check_is_own(&ledger)?;
                    Ok(ledger)
                }));
            }
            (
                _,
                MetadataReply::Children {
                    result: Ok(names), ..
                },
            ) => {
                let number =
                    |name: &String| name.strip_prefix(GENERATOR_PREFIX)?.parse::<u16>().ok();
                let high = names.iter().filter_map(number).max().map_or(0, i64::from);
                match *generator == Some(high) {
                    true => self.take_id(ctx, high),
                    false => self.create_generator(ctx, high),
                }
            }
            (
                &Step::CreatingGenerator(high),
                MetadataReply::Put {
                    result: Ok(_) | Err(MetadataError::BadVersion(..)),
                    ..
                },
            ) => {
                *generator = Some(high);
                self.take_id(ctx, high);
            }
            (
                &Step::TakingId(high),
                MetadataReply::Put {
                    result: Ok((path, _)),
                    ..
                },
            ) => {
                let low = path
                    .rsplit_once(ID_PREFIX)
                    .and_then(|(_, low)| low.parse::<i64>().ok());
                let Some(low) = low else {
                    return Some(Err(LedgerError::Io(format!("{path} is not a ledger id"))));
                };
                ctx.delete(Caller::Ignored, path);
                match (0..i64::from(i32::MAX)).contains(&low) {
                    true => self.write(ctx, high << 32 | low),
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
            ) => return Some(Err(ledger_error(&error))),
            _ => unreachable!("Invariant: a reply has the kind of its request"),
        }
        None
    }

    fn check_is_own(&self, ledger: &Ledger) -> Result<(), LedgerError> {
        if ledger.metadata.c_token == Some(self.token) {
            return Ok(());
        }
        Err(LedgerError::Io(format!(
            "ledger {} already exists: the id generator is behind the ledgers",
            ledger.id
        )))
    }

    fn create_generator(&mut self, ctx: &mut Context, high: i64) {
        let path = generator_path(ctx, high);
        ctx.put(
            self.caller,
            path,
            Bytes::new(),
            Expect::Absent,
            KeyKind::Persistent,
        );
        self.step = Step::CreatingGenerator(high);
    }

    fn take_id(&mut self, ctx: &mut Context, high: i64) {
        let (path, kind) = (
            generator_path(ctx, high) + ID_PREFIX,
            KeyKind::EphemeralSequential,
        );
        ctx.put(self.caller, path, Bytes::new(), Expect::Absent, kind);
        self.step = Step::TakingId(high);
    }

    fn write(&mut self, ctx: &mut Context, ledger: i64) {
        let mut metadata = metadata::open_ledger(
            self.quorum,
            ctx.bookies.ids(&self.ensemble),
            ctx.settings.digest_type,
            &ctx.settings.password,
            std::mem::take(&mut self.custom),
        );
        metadata.ctime = Some(ctx.now.wall.0.cast_signed());
        metadata.c_token = Some(self.token);
        self.step = Step::Writing(Update::start(
            ctx,
            self.caller,
            ledger,
            Expect::Absent,
            metadata,
        ));
    }
}

fn generator_path(ctx: &Context, high: i64) -> String {
    let root = &ctx.settings.ledgers_root;
    match high {
        0 => short_ids(root),
        _ => format!("{}/{GENERATOR_PREFIX}{high:010}", long_ids(root)),
    }
}
