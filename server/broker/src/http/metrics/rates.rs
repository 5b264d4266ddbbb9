//! Rates per second, from the totals of two looks at the page. Pulsar takes them every minute; here they span the time
//! since the look before, so that nothing has to wake up for a page that nobody reads.
//!
//! What was seen is kept until the next look, of a hundred thousand sleeping topics too: their names are shared with those who
//! know them anyway, their totals take a few bytes.

use super::small_numbers::SmallNumbers;
use hulse_model::Moment;
use std::collections::BTreeMap;
use std::time::Duration;

/// Looks closer together than this see the rates of the look before.
const SPAN_MIN: Duration = Duration::from_secs(10);

/// What was seen of some things at the look before, `N` totals of each.
pub struct Rates<K, const N: usize> {
    at: Option<Moment>,
    seen: Seen<K>,
    /// Those that are not 0.
    rates: BTreeMap<K, [f64; N]>,
}

/// Totals in the order of their keys.
struct Seen<K> {
    keys: Vec<K>,
    totals: SmallNumbers,
}

/// A look at all of them, in the order of their keys. One that does not come to its end changes nothing.
pub struct Look<'a, K, const N: usize> {
    before: &'a mut Rates<K, N>,
    now: Moment,
    /// Since the look before; `None`: that was just now, and its rates hold.
    seconds: Option<f64>,
    /// The first key of the look before that is not passed yet, and where its totals are.
    next: (usize, usize),
    seen: Seen<K>,
    rates: BTreeMap<K, [f64; N]>,
}

impl<K> Default for Seen<K> {
    fn default() -> Seen<K> {
        Seen {
            keys: Vec::new(),
            totals: SmallNumbers::default(),
        }
    }
}

impl<K, const N: usize> Default for Rates<K, N> {
    fn default() -> Rates<K, N> {
        Rates {
            at: None,
            seen: Seen::default(),
            rates: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone, const N: usize> Rates<K, N> {
    /// Begins a look.
    pub fn look(&mut self, now: Moment) -> Look<'_, K, N> {
        let seconds = match self.at.map(|at| now.since(at)) {
            Some(span) if span < SPAN_MIN => None,
            span => Some(span.map_or(f64::INFINITY, |span| span.as_secs_f64())),
        };
        Look {
            before: self,
            now,
            seconds,
            next: (0, 0),
            seen: Seen::default(),
            rates: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone, const N: usize> Look<'_, K, N> {
    /// The rates of the next one; 0 until there were two looks. `began` is where its totals did if it was not there at the
    /// last one.
    pub fn rates_of(&mut self, key: &K, totals: [u64; N], began: [u64; N]) -> [f64; N] {
        let Some(seconds) = self.seconds else {
            return self.before.rates.get(key).copied().unwrap_or([0.0; N]);
        };
        let before = self.totals_before(key).unwrap_or(began);
        let mut rates = [0.0; N];
        for ((rate, now), before) in rates.iter_mut().zip(totals).zip(before) {
            *rate = now.saturating_sub(before) as f64 / seconds;
        }
        self.seen.keys.push(key.clone());
        for total in totals {
            self.seen.totals.push(total);
        }
        if rates != [0.0; N] {
            self.rates.insert(key.clone(), rates);
        }
        rates
    }

    fn totals_before(&mut self, key: &K) -> Option<[u64; N]> {
        let (next, at) = &mut self.next;
        loop {
            let seen = self.before.seen.keys.get(*next)?;
            if seen > key {
                return None;
            }
            let mut totals = [0; N];
            for total in &mut totals {
                *total = self.before.seen.totals.next(at)?;
            }
            *next += 1;
            if seen == key {
                return Some(totals);
            }
        }
    }

    /// All were there: the next look is compared with this one.
    pub fn end(mut self) {
        if self.seconds.is_none() {
            return;
        }
        self.seen.keys.shrink_to_fit();
        self.seen.totals.end();
        *self.before = Rates {
            at: Some(self.now),
            seen: self.seen,
            rates: self.rates,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::Rates;
    use hulse_model::{Moment, Now};

    fn second(second: u64) -> Moment {
        Now::at_millis(second * 1000).moment
    }

    #[test]
    fn rates_span_the_time_between_two_looks() {
        let mut rates = Rates::default();
        let mut look = |seconds, totals| {
            let mut look = rates.look(second(seconds));
            let found = look.rates_of(&"t", totals, [0; 4]);
            look.end();
            found
        };
        assert_eq!(look(0, [100, 1000, 0, 0]), [0.0; 4]);
        assert_eq!(look(5, [200, 1000, 0, 0]), [0.0; 4], "too close");
        assert_eq!(look(20, [300, 3000, 20, 0]), [10.0, 100.0, 1.0, 0.0]);
        let too_close = look(25, [900, 9000, 90, 0]);
        assert_eq!(too_close, [10.0, 100.0, 1.0, 0.0], "too close");
        assert_eq!(look(30, [10, 0, 0, 0]), [0.0; 4], "begun anew");
    }

    #[test]
    fn each_is_compared_with_itself_while_others_come_and_go() {
        let mut rates = Rates::default();
        let mut look = |seconds, all: &[(&'static str, u64)]| {
            let mut look = rates.look(second(seconds));
            let found = all.iter().map(|(key, total)| {
                let began = if *key == "level" { *total } else { 0 };
                look.rates_of(key, [*total], [began])[0]
            });
            let found: Vec<f64> = found.collect();
            look.end();
            found
        };
        look(0, &[("a", 1000), ("c", 500), ("e", 70_000), ("f", 1)]);
        let found = look(10, &[("b", 20), ("c", 600), ("f", 1), ("level", 9)]);
        assert_eq!(found, [2.0, 10.0, 0.0, 0.0]);
        let found = look(20, &[("c", 600), ("e", 10), ("level", 19)]);
        assert_eq!(found, [0.0, 1.0, 1.0]);
    }

    #[test]
    fn a_look_that_was_cut_short_is_none() {
        let mut rates = Rates::default();
        for (seconds, all, ends) in [(0, [1, 100], true), (10, [1, 0], false)] {
            let mut look = rates.look(second(seconds));
            for (key, total) in all.into_iter().enumerate().take(if ends { 2 } else { 1 }) {
                look.rates_of(&key, [total], [0]);
            }
            if ends {
                look.end();
            }
        }
        let mut look = rates.look(second(20));
        assert_eq!(look.rates_of(&1, [120], [0]), [1.0], "not 6, as if new");
    }
}
