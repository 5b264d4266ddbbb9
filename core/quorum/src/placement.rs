//! Chooses bookies: writable ones of the ledger's groups, healthy before quarantined, spread over
//! racks, otherwise at random.
//!
//! More racks than the minimum are used where they exist: a rack with an ack quorum of a ledger's
//! copies takes confirmed entries with it, and keeps the ledger from being recovered.
//!
//! If too few are writable, *absent* bookies, which are down or read-only, fill as many positions as the
//! ack quorum can do without. That is the state of any ledger whose bookie has failed without a spare, so
//! the metadata is ordinary, and auto-recovery gives the bookie its entries when it returns.

use std::collections::BTreeSet;

use hulse_model::ledger::Quorum;

use crate::Affinity;
use crate::bookies::{Bookie, BookieIndex, Bookies, Health, Mode};
use crate::context::Context;
use crate::schedule::{Positions, write_sets};

/// Positions are filled greedily, which can miss a valid assignment of racks in one attempt.
const ATTEMPTS: usize = 16;

/// The ensemble of a new ledger, or why there is none.
pub(crate) fn new_ensemble(
    ctx: &mut Context,
    quorum: Quorum,
    affinity: &Affinity,
) -> Result<Vec<BookieIndex>, String> {
    let size = quorum.ensemble as usize;
    let mut candidates = candidates(ctx, affinity);
    let (available, racks) = (candidates.len(), racks_needed(ctx, quorum));
    let absent_max = (quorum.write - quorum.ack) as usize;
    if available < size {
        let absent = absent_bookies(ctx, affinity, &candidates);
        candidates.extend(absent.into_iter().take(absent_max.min(size - available)));
    }
    if candidates.len() < size {
        let kind = match enforces_racks(ctx) {
            true => "writable bookies with a rack",
            false => "writable bookies",
        };
        let groups = match affinity.is_set() {
            true => format!(
                " for the groups {:?} and {:?}",
                affinity.primary, affinity.secondary
            ),
            false => String::new(),
        };
        let needed = size - (candidates.len() - available);
        return Err(format!(
            "not enough bookies{groups}: ensemble size {size} needs {needed} {kind}, found {available}"
        ));
    }
    let mut ensemble = Vec::new();
    for _ in 0..ATTEMPTS {
        let mut slots = vec![None; size];
        for position in 0..size {
            slots[position] = choose(ctx, quorum, affinity, &slots, position, &candidates);
        }
        ensemble = slots.iter().flatten().copied().collect();
        let spans_racks = |set: Positions| {
            let members = set.iter().filter_map(|at| slots[at]);
            let writable = members.filter(|member| ctx.bookies[*member].mode() == Mode::Writable);
            count_racks(&ctx.bookies, writable) >= racks
        };
        if ensemble.len() == size && write_sets(quorum).all(spans_racks) {
            return Ok(ensemble);
        }
        if count_racks(&ctx.bookies, candidates.iter().copied()) < racks {
            break;
        }
    }
    match enforces_racks(ctx) {
        false => Ok(ensemble),
        true => Err(format!(
            "not enough bookies: no ensemble of {size} has {racks} racks in every write quorum \
             (bookkeeperClientEnforceMinNumRacksPerWriteQuorum)"
        )),
    }
}

/// A bookie outside the ensemble to take over `position`.
pub(crate) fn replacement(
    ctx: &mut Context,
    quorum: Quorum,
    affinity: &Affinity,
    ensemble: &[BookieIndex],
    position: usize,
) -> Option<BookieIndex> {
    let mut candidates = candidates(ctx, affinity);
    candidates.retain(|bookie| ctx.bookies[*bookie].health(ctx.now.instant) < Health::Unresponsive);
    let slots: Vec<_> = ensemble.iter().copied().map(Some).collect();
    choose(ctx, quorum, affinity, &slots, position, &candidates)
}

/// Whether more copies would share a rack with `bookie` at `position` than with the present member.
pub(crate) fn spreads_worse(
    ctx: &Context,
    quorum: Quorum,
    ensemble: &[BookieIndex],
    position: usize,
    bookie: BookieIndex,
) -> bool {
    let slots: Vec<_> = ensemble.iter().copied().map(Some).collect();
    let spread_with = |bookie| spread(ctx, quorum, &slots, position, bookie);
    spread_with(bookie) > spread_with(ensemble[position])
}

/// A position whose bookie shares its rack, and a bookie that would spread the copies better. That one
/// must have worked for a while, because the ledger does not need it.
pub(crate) fn improvement(
    ctx: &mut Context,
    quorum: Quorum,
    affinity: &Affinity,
    ensemble: &[BookieIndex],
) -> Option<(usize, BookieIndex)> {
    let (mut spare, now) = (candidates(ctx, affinity), ctx.now.instant);
    spare.retain(|index| {
        let bookie = &ctx.bookies[*index];
        bookie.rack().is_some() && bookie.health(now) == Health::Good && !bookie.is_slow(now)
    });
    if spare.is_empty() {
        return None;
    }
    let slots: Vec<_> = ensemble.iter().copied().map(Some).collect();
    ensemble.iter().enumerate().find_map(|(position, member)| {
        let spread_with = |bookie| spread(ctx, quorum, &slots, position, bookie);
        let rank = |bookie| affinity.rank(ctx.bookies[bookie].groups());
        let current = Some(spread_with(*member)).filter(|it| *it != (0, 0))?;
        let is_better = |it: &BookieIndex| rank(*it) <= rank(*member) && spread_with(*it) < current;
        let better = Vec::from_iter(spare.iter().copied().filter(is_better));
        Some((
            position,
            choose(ctx, quorum, affinity, &slots, position, &better)?,
        ))
    })
}

fn candidates(ctx: &Context, affinity: &Affinity) -> Vec<BookieIndex> {
    let all = ctx.bookies.iter();
    let usable = all.filter(|(_, bookie)| {
        bookie.mode() == Mode::Writable && is_eligible(ctx, affinity, bookie)
    });
    usable.map(|(index, _)| index).collect()
}

/// The bookies that may take their entries later, best first: down rather than read-only, which is also
/// the state of a bookie that is being decommissioned, and then in a rack that `writable` lack.
fn absent_bookies(
    ctx: &Context,
    affinity: &Affinity,
    writable: &[BookieIndex],
) -> Vec<BookieIndex> {
    let mut ranked = Vec::new();
    for (index, bookie) in ctx.bookies.iter() {
        if bookie.is_member()
            && bookie.mode() != Mode::Writable
            && is_eligible(ctx, affinity, bookie)
        {
            let shares_rack =
                (writable.iter()).any(|other| ctx.bookies[*other].rack() == bookie.rack());
            ranked.push((bookie.mode() == Mode::ReadOnly, shares_rack, index));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(.., index)| index).collect()
}

fn is_eligible(ctx: &Context, affinity: &Affinity, bookie: &Bookie) -> bool {
    (bookie.rack().is_some() || !enforces_racks(ctx)) && affinity.rank(bookie.groups()).is_some()
}

fn enforces_racks(ctx: &Context) -> bool {
    ctx.settings.rack_aware && ctx.settings.enforce_min_racks
}

fn racks_needed(ctx: &Context, quorum: Quorum) -> usize {
    match ctx.settings.rack_aware {
        true => ctx
            .settings
            .min_racks_per_write_quorum
            .min(quorum.write as usize),
        false => 0,
    }
}

/// Bookies without a rack count as one rack.
fn count_racks(bookies: &Bookies, members: impl Iterator<Item = BookieIndex>) -> usize {
    let racks: BTreeSet<_> = members.map(|member| bookies[member].rack()).collect();
    racks.len()
}

/// With `bookie` at `position`: how many racks its write quorums lack, and how many of their other
/// copies are in its rack.
fn spread(
    ctx: &Context,
    quorum: Quorum,
    slots: &[Option<BookieIndex>],
    position: usize,
    bookie: BookieIndex,
) -> (usize, usize) {
    let (needed, rack) = (racks_needed(ctx, quorum), ctx.bookies[bookie].rack());
    let (mut racks_missing, mut sharing) = (0, 0);
    for set in write_sets(quorum).filter(|set| needed > 1 && set.contains(position)) {
        let others = || set.iter().filter(|at| *at != position).map(|at| slots[at]);
        let racks = count_racks(&ctx.bookies, others().flatten().chain([bookie]));
        let unfilled = others().filter(Option::is_none).count();
        racks_missing += needed.saturating_sub(racks + unfilled);
        sharing += others()
            .flatten()
            .filter(|it| ctx.bookies[*it].rack() == rack)
            .count();
    }
    (racks_missing, sharing)
}

/// The best candidate for `position` that is not in `slots` yet.
fn choose(
    ctx: &mut Context,
    quorum: Quorum,
    affinity: &Affinity,
    slots: &[Option<BookieIndex>],
    position: usize,
    candidates: &[BookieIndex],
) -> Option<BookieIndex> {
    let mut ranked = Vec::new();
    for &candidate in candidates
        .iter()
        .filter(|bookie| !slots.contains(&Some(**bookie)))
    {
        let spread @ (racks_missing, _) = spread(ctx, quorum, slots, position, candidate);
        if racks_missing == 0 || !enforces_racks(ctx) {
            let health = ctx.bookies[candidate].health(ctx.now.instant);
            let rank = affinity.rank(ctx.bookies[candidate].groups());
            ranked.push((rank, health, spread, ctx.rng.next_u64(), candidate));
        }
    }
    ranked.into_iter().min().map(|(.., candidate)| candidate)
}
