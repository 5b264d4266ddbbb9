//! Which positions of an ensemble store an entry, and which sets of positions form a quorum.

use hulse_model::ledger::Quorum;

/// The largest ensemble.
const ENSEMBLE_MAX: u32 = u64::BITS;

/// A set of positions in an ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Positions(u64);

impl Positions {
    pub(crate) fn contains(self, position: usize) -> bool {
        self.0 >> position & 1 == 1
    }

    pub(crate) fn insert(&mut self, position: usize) {
        self.0 |= 1 << position;
    }

    pub(crate) fn remove(&mut self, position: usize) {
        self.0 &= !(1 << position);
    }

    pub(crate) fn without(self, other: Positions) -> Positions {
        Positions(self.0 & !other.0)
    }

    pub(crate) fn len(self) -> u32 {
        self.0.count_ones()
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            let position = (!self.is_empty()).then_some(self.0.trailing_zeros() as usize)?;
            self.remove(position);
            Some(position)
        })
    }
}

pub(crate) fn check_quorum(quorum: Quorum) -> Result<(), String> {
    let Quorum {
        ensemble,
        write,
        ack,
    } = quorum;
    if [1, ack, write, ensemble, ENSEMBLE_MAX].is_sorted() {
        return Ok(());
    }
    Err(format!(
        "ensemble size {ensemble}, write quorum {write} and ack quorum {ack} do not satisfy \
         {ENSEMBLE_MAX} >= ensemble size >= write quorum >= ack quorum >= 1"
    ))
}

/// The positions that store an entry.
pub(crate) fn write_set(quorum: Quorum, entry: i64) -> Positions {
    let first = entry.rem_euclid(quorum.ensemble.into()) as u32;
    let window = ((1u128 << quorum.write) - 1) << first;
    let wrapped = (window | window >> quorum.ensemble) & ((1 << quorum.ensemble) - 1);
    Positions(wrapped as u64)
}

/// Every distinct write set.
pub(crate) fn write_sets(quorum: Quorum) -> impl Iterator<Item = Positions> {
    (0..quorum.ensemble).map(move |entry| write_set(quorum, entry.into()))
}

/// Whether too few of `write_set` remain for an ack quorum once `excluded` is taken away.
pub(crate) fn prevents_ack(quorum: Quorum, write_set: Positions, excluded: Positions) -> bool {
    write_set.without(excluded).len() < quorum.ack
}
