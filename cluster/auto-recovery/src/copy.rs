//! Reads, verifies and copies the entries of one replica. Copies keep their bytes, and only an entry
//! that matches its digest is copied.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::{EncodedEntry, Request, Status};
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::closer::lock;
use crate::connections::Connections;
use crate::ledger::{Ledger, Replica};
use crate::{Counters, Error, Settings, Store};

/// The series that run at the same time share this. A batch has as many entries as fit into its
/// share, judging by the largest entry so far.
const BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Why a replica is incomplete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// Another bookie may do better.
    #[error("{0}")]
    Target(String),
    #[error("no bookie has returned an intact copy of entry {0} ({1})")]
    Sources(i64, String),
}

/// Why a bookie has not returned an intact copy of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadCopy {
    /// `None` for a digest mismatch or a failed connection.
    status: Option<Status>,
    pub(crate) reason: String,
}

impl BadCopy {
    fn failed(reason: String) -> BadCopy {
        let status = None;
        BadCopy { status, reason }
    }

    /// The bookie is certain not to have it.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self.status, Some(Status::NO_ENTRY | Status::NO_LEDGER))
    }

    /// The bookie has no such record, as opposed to a damaged one.
    pub(crate) fn is_absent(&self) -> bool {
        self.is_denied() || self.status == Some(Status::UNKNOWN_LEDGER_STATE)
    }
}

/// The entries of a fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    /// Every bookie must have its entries up to this one.
    pub(crate) confirmed: i64,
    /// In an open ledger, later ones up to this may be confirmed too, or still on their way.
    pub(crate) last: i64,
}

impl Extent {
    pub(crate) fn closed(last: i64) -> Extent {
        let confirmed = last;
        Extent { confirmed, last }
    }
}

/// The size and the pace of a series of batches.
pub(crate) struct Pace {
    pub(crate) batch_size: usize,
    largest: usize,
    started: Instant,
    /// How many series are running.
    series: Arc<AtomicUsize>,
}

impl Drop for Pace {
    fn drop(&mut self) {
        self.series.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(crate) struct Copier {
    pub(crate) connections: Connections,
    batch_entries_max: usize,
    series: Arc<AtomicUsize>,
    bytes_per_second: u64,
    /// The time by which the rate limit allows what has been copied.
    paid_until: Arc<Mutex<Instant>>,
    counters: Arc<Counters>,
}

impl Copier {
    pub(crate) fn new(
        store: &Store,
        settings: &Settings,
        counters: Arc<Counters>,
    ) -> Result<Copier, Error> {
        Ok(Copier {
            connections: Connections::new(store, settings)?,
            batch_entries_max: settings.batch_entries_max.max(1),
            series: Arc::default(),
            bytes_per_second: settings.bytes_per_second,
            paid_until: Arc::new(Mutex::new(Instant::now())),
            counters,
        })
    }

    /// Copiers with their own connections, which share this one's memory and rate limit.
    pub(crate) fn split(&self, count: usize) -> impl Iterator<Item = Copier> {
        (0..count).map(move |_| Copier {
            connections: self.connections.unconnected(),
            series: Arc::clone(&self.series),
            paid_until: Arc::clone(&self.paid_until),
            counters: Arc::clone(&self.counters),
            ..*self
        })
    }

    pub(crate) fn close_connections(&mut self) {
        self.connections.close_all();
    }

    /// Each entry if the bookie has it intact, or else the reason.
    pub(crate) async fn read(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        entries: &[i64],
    ) -> Result<Vec<Result<Bytes, BadCopy>>, String> {
        let read = |entry: &i64| Request::Read {
            ledger: ledger.id,
            entry: *entry,
            fence: None,
            high_priority: false,
        };
        let requests: Vec<Request> = entries.iter().map(read).collect();
        let results = (self.connections.exchange(bookies, bookie, &requests)).await?;
        let verify = |(&entry, result): (&i64, Result<Bytes, Status>)| {
            let stored = result.map_err(|status| BadCopy {
                status: Some(status),
                reason: format!("{bookie}: {status}"),
            })?;
            match ledger.verify(&stored) {
                Some(header) if entry == header.entry => Ok(stored),
                _ => Err(BadCopy::failed(format!("{bookie}: digest mismatch"))),
            }
        };
        Ok(entries.iter().zip(results).map(verify).collect())
    }

    /// Like [`Copier::read`], but does not wait again for a bookie that has just failed.
    pub(crate) async fn read_or_skip(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        entries: &[i64],
    ) -> Vec<Result<Bytes, BadCopy>> {
        let results = match self.connections.recent_failure(bookie) {
            Some(reason) => Err(reason.to_owned()),
            None => self.read(bookies, bookie, ledger, entries).await,
        };
        results.unwrap_or_else(|reason| vec![Err(BadCopy::failed(reason)); entries.len()])
    }

    /// How far the bookies of an open fragment have entries, without fencing. `None` if only the
    /// bookie at `doubted` has answered, which cannot tell what it lacks.
    pub(crate) async fn open_extent(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        fragment: usize,
        doubted: Option<usize>,
    ) -> Option<Extent> {
        let request = [Request::Read {
            ledger: ledger.id,
            entry: LAST_ENTRY,
            fence: None,
            high_priority: false,
        }];
        let ensemble = ledger.ensemble(fragment);
        let (mut highest, mut is_known) = (Extent::closed(-1), false);
        for (position, bookie) in ensemble.iter().enumerate() {
            let results = self.connections.exchange(bookies, bookie, &request).await;
            let ids = match results.map(|mut all| all.remove(0)) {
                Ok(Ok(stored)) => ledger
                    .verify(&stored)
                    .map(|it| (it.last_confirmed, it.entry)),
                Ok(Err(Status::NO_ENTRY | Status::NO_LEDGER)) => Some((-1, -1)),
                _ => None,
            };
            if let Some((confirmed, last)) = ids {
                is_known |= Some(position) != doubted || ensemble.len() == 1;
                highest.confirmed = highest.confirmed.max(confirmed);
                highest.last = highest.last.max(last);
            }
        }
        is_known.then_some(highest)
    }

    /// Whether a replica's bookie returns the first and the last of its entries up to `last`.
    pub(crate) async fn has_ends(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
        last: i64,
    ) -> bool {
        let mut entries = ledger.entries(replica, last);
        let ends = [entries.next(), entries.next_back()];
        let ends: Vec<i64> = ends.into_iter().flatten().collect();
        let read = self.read(bookies, ledger.bookie(replica), ledger, &ends);
        (read.await).is_ok_and(|results| results.iter().all(Result::is_ok))
    }

    /// Gives `target` the entries of a replica, durably. If it is the replica's own
    /// bookie, all entries are read from it, and only those that it lacks are copied, also
    /// beyond an entry that is lost everywhere.
    pub(crate) async fn fill(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
        extent: Extent,
        target: &str,
    ) -> Result<(), CopyError> {
        let is_in_place = target == ledger.bookie(replica);
        let (mut remaining, mut pace) = (ledger.entries(replica, extent.last), self.begin_series());
        let mut result = Ok(());
        loop {
            let mut entries: Vec<i64> = remaining.by_ref().take(pace.batch_size).collect();
            if entries.is_empty() {
                return result;
            }
            let mut sizes = Vec::new();
            if is_in_place {
                let present = self.read(bookies, target, ledger, &entries).await;
                let present = present.map_err(CopyError::Target)?;
                sizes.extend(present.iter().flatten().map(Bytes::len));
                let missing = entries.iter().zip(present).filter(|(entry, copy)| {
                    (copy.as_ref()).is_err_and(|it| **entry <= extent.confirmed || !it.is_absent())
                });
                entries = missing.map(|(entry, _)| *entry).collect();
            }
            let fetched = self.fetch(bookies, ledger, replica, target, &entries).await;
            // A replacement counts only when it is complete, and a bookie that is down may return.
            let answers = |id: &String| {
                bookies.get(id).is_some_and(|it| it.address.is_some())
                    && self.connections.recent_failure(id).is_none()
            };
            let goes_on = is_in_place && ledger.ensemble(replica.fragment).iter().all(answers);
            let mut copies = Vec::new();
            for (entry, copy) in std::mem::take(&mut entries).into_iter().zip(fetched) {
                match copy {
                    Ok(copy) => {
                        entries.push(entry);
                        copies.push(copy);
                    }
                    Err(error) if goes_on => result = result.and(Err(error)),
                    Err(error) => return result.and(Err(error)),
                }
            }
            sizes.extend(copies.iter().map(Bytes::len));
            let added = self.add(bookies, target, ledger, copies, is_in_place).await;
            added.map_err(CopyError::Target)?;
            if is_in_place {
                // A bookie may take the add for a repetition and keep its damaged copy.
                let results = self.read(bookies, target, ledger, &entries).await;
                let bad = results
                    .map_err(CopyError::Target)?
                    .into_iter()
                    .find_map(Result::err);
                bad.map_or(Ok(()), |bad| Err(CopyError::Target(bad.reason)))?;
            }
            self.end_batch(&mut pace, &sizes).await;
        }
    }

    pub(crate) fn begin_series(&self) -> Pace {
        self.series.fetch_add(1, Ordering::Relaxed);
        Pace {
            batch_size: 1,
            largest: 1,
            started: Instant::now(),
            series: Arc::clone(&self.series),
        }
    }

    /// Sizes the next batch by the entries that were read, and waits as the rate limit requires.
    pub(crate) async fn end_batch(&self, pace: &mut Pace, sizes: &[usize]) {
        pace.largest = sizes.iter().copied().fold(pace.largest, usize::max);
        let grown = self.batch_entries_max.min(4 * pace.batch_size);
        let share = BATCH_BYTES / pace.series.load(Ordering::Relaxed);
        pace.batch_size = (share / pace.largest).clamp(1, grown);
        if self.bytes_per_second > 0 {
            let seconds = sizes.iter().sum::<usize>() as f64 / self.bytes_per_second as f64;
            let until = {
                let mut paid_until = lock(&self.paid_until);
                *paid_until = pace.started.max(*paid_until) + Duration::from_secs_f64(seconds);
                *paid_until
            };
            // The timer rounds up to a millisecond. A shorter debt is carried over.
            if until > Instant::now() + Duration::from_millis(1) {
                tokio::time::sleep_until(until).await;
            }
        }
        pace.started = Instant::now();
    }

    /// Reads each entry from the bookies other than `target` that should have it, and then from those that
    /// should not. The metadata may be older than a move of the ledger, also of a bookie within its ensemble.
    async fn fetch(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
        target: &str,
        entries: &[i64],
    ) -> Vec<Result<Bytes, CopyError>> {
        let ensemble = ledger.ensemble(replica.fragment);
        let mut sources: Vec<usize> = (0..ensemble.len()).collect();
        sources.retain(|at| ensemble[*at] != target);
        // Starting after the replica's own position spreads the reads over the bookies.
        sources.sort_by_key(|at| {
            let has_failed = self.connections.recent_failure(&ensemble[*at]).is_some();
            (has_failed, *at <= replica.position)
        });
        let mut copies: Vec<Result<Bytes, Vec<String>>> = vec![Err(Vec::new()); entries.len()];
        let members = sources.into_iter().map(|at| (ensemble[at].as_str(), true));
        let running = bookies
            .iter()
            .filter(|(_, bookie)| bookie.address.is_some());
        let others: Vec<_> = running.map(|(id, _)| (id, false)).collect();
        for (source, is_first_round) in Vec::from_iter(members).into_iter().chain(others) {
            let position = ensemble.iter().position(|member| member == source);
            let is_wanted = |at: &usize| {
                let should_have = position.is_some_and(|own| ledger.stores(own, entries[*at]));
                copies[*at].is_err() && should_have == is_first_round
            };
            let wanted: Vec<usize> = (0..entries.len()).filter(is_wanted).collect();
            let ids: Vec<i64> = wanted.iter().map(|at| entries[*at]).collect();
            let results = self.read(bookies, source, ledger, &ids).await;
            let failed = |reason| vec![Err(BadCopy::failed(reason)); ids.len()];
            let results = results.unwrap_or_else(failed);
            for (at, result) in wanted.into_iter().zip(results) {
                match (result, &mut copies[at]) {
                    (Ok(stored), copy) => *copy = Ok(stored),
                    (Err(bad), Err(reasons)) if is_first_round => reasons.push(bad.reason),
                    (Err(_), _) => {}
                }
            }
        }
        let explain = |(entry, copy): (&i64, Result<Bytes, Vec<String>>)| {
            copy.map_err(|reasons| match reasons.is_empty() {
                true => CopyError::Sources(*entry, "it had only one copy".to_owned()),
                false => CopyError::Sources(*entry, reasons.join("; ")),
            })
        };
        entries.iter().zip(copies).map(explain).collect()
    }

    /// With `high_priority`, a read-only bookie accepts the copies while it has space.
    async fn add(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        copies: Vec<Bytes>,
        high_priority: bool,
    ) -> Result<(), String> {
        let bytes: usize = copies.iter().map(Bytes::len).sum();
        let add = |stored| Request::Add {
            master_key: ledger.master_key,
            entry: EncodedEntry::parse(stored).expect("Invariant: copies are verified"),
            recovery: true,
            high_priority,
        };
        let requests: Vec<Request> = copies.into_iter().map(add).collect();
        for result in self
            .connections
            .exchange(bookies, bookie, &requests)
            .await?
        {
            result.map_err(|status| format!("{bookie}: {status}"))?;
        }
        (self.counters.copied_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Fences a ledger on one bookie. `tolerated` is a further status that counts as success.
    pub(crate) async fn fence(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        tolerated: Option<Status>,
    ) -> Result<(), CopyError> {
        let request = [Request::Read {
            ledger: ledger.id,
            entry: LAST_ENTRY,
            fence: Some(ledger.master_key),
            high_priority: true,
        }];
        let results = self.connections.exchange(bookies, bookie, &request).await;
        match results.map_err(CopyError::Target)?.remove(0) {
            Ok(_) | Err(Status::NO_ENTRY | Status::NO_LEDGER) => Ok(()),
            Err(status) if Some(status) == tolerated => Ok(()),
            Err(status) => Err(CopyError::Target(format!("{bookie}: {status}"))),
        }
    }
}
