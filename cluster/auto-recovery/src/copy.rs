//! Reads, verifies and copies the entries of one replica. Copies keep their bytes, and only an entry
//! that matches its digest is copied.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::{EncodedEntry, Request, Status};
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::connections::Connections;
use crate::ledger::{Ledger, Replica};
use crate::{Counters, Error, Settings};

/// A batch has as many entries as fit into this, judging by the largest entry so far.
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

pub(crate) struct Copier {
    connections: Connections,
    batch_entries_max: usize,
    bytes_per_second: u64,
    counters: Arc<Counters>,
}

impl Copier {
    pub(crate) fn new(settings: &Settings, counters: Arc<Counters>) -> Result<Copier, Error> {
        Ok(Copier {
            connections: Connections::new(settings)?,
            batch_entries_max: settings.batch_entries_max.max(1),
            bytes_per_second: settings.bytes_per_second,
            counters,
        })
    }

    pub(crate) fn close_connections(&mut self) {
        self.connections.close_all();
    }

    /// Each entry if the bookie has it intact, or else the reason.
    async fn read(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        entries: &[i64],
    ) -> Result<Vec<Result<Bytes, String>>, String> {
        let read = |entry: &i64| Request::Read {
            ledger: ledger.id,
            entry: *entry,
            fence: None,
            high_priority: false,
        };
        let requests: Vec<Request> = entries.iter().map(read).collect();
        let results = (self.connections.exchange(bookies, bookie, &requests)).await?;
        let verify = |(&entry, result): (&i64, Result<Bytes, Status>)| {
            let stored = result.map_err(|status| format!("{bookie}: {status}"))?;
            match ledger.verify(&stored) {
                Some(header) if entry == header.entry => Ok(stored),
                _ => Err(format!("{bookie}: digest mismatch")),
            }
        };
        Ok(entries.iter().zip(results).map(verify).collect())
    }

    /// The highest entry that the bookies of a replica's fragment know to be confirmed, without
    /// fencing. `None` if no other bookie has answered: the replica's own cannot tell what it lacks.
    pub(crate) async fn last_confirmed(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
    ) -> Option<i64> {
        let request = [Request::Read {
            ledger: ledger.id,
            entry: LAST_ENTRY,
            fence: None,
            high_priority: false,
        }];
        let ensemble = ledger.ensemble(replica.fragment);
        let (mut highest, mut is_known) = (None, ensemble.len() == 1);
        for (position, bookie) in ensemble.iter().enumerate() {
            let results = self.connections.exchange(bookies, bookie, &request).await;
            let confirmed = match results.map(|mut all| all.remove(0)) {
                Ok(Ok(stored)) => ledger.verify(&stored).map(|header| header.last_confirmed),
                Ok(Err(Status::NO_ENTRY | Status::NO_LEDGER)) => Some(-1),
                _ => None,
            };
            is_known |= confirmed.is_some() && position != replica.position;
            highest = highest.max(confirmed);
        }
        highest.filter(|_| is_known)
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

    /// Gives `target` the entries of a replica up to `last`, durably. If it is the replica's own
    /// bookie, all entries are read from it, and only those that it lacks are copied.
    pub(crate) async fn fill(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
        last: i64,
        target: &str,
    ) -> Result<(), CopyError> {
        let is_in_place = target == ledger.bookie(replica);
        let mut remaining = ledger.entries(replica, last);
        let (mut batch_size, mut largest) = (1, 1);
        loop {
            let started = Instant::now();
            let mut entries: Vec<i64> = remaining.by_ref().take(batch_size).collect();
            if entries.is_empty() {
                return Ok(());
            }
            let mut sizes = Vec::new();
            if is_in_place {
                let present = self.read(bookies, target, ledger, &entries).await;
                let present = present.map_err(CopyError::Target)?;
                sizes.extend(present.iter().flatten().map(Bytes::len));
                let missing = entries.iter().zip(present).filter(|(_, it)| it.is_err());
                entries = missing.map(|(entry, _)| *entry).collect();
            }
            let copies = self
                .fetch(bookies, ledger, replica, target, &entries)
                .await?;
            sizes.extend(copies.iter().map(Bytes::len));
            let added = self.add(bookies, target, ledger, copies).await;
            added.map_err(CopyError::Target)?;
            if is_in_place {
                // A bookie may take the add for a repetition and keep its damaged copy.
                let results = self.read(bookies, target, ledger, &entries).await;
                let failure =
                    results.map_or_else(Some, |all| all.into_iter().find_map(Result::err));
                failure.map_or(Ok(()), |reason| Err(CopyError::Target(reason)))?;
            }
            largest = sizes.iter().copied().fold(largest, usize::max);
            batch_size =
                (BATCH_BYTES / largest).clamp(1, self.batch_entries_max.min(4 * batch_size));
            if self.bytes_per_second > 0 {
                let seconds = sizes.iter().sum::<usize>() as f64 / self.bytes_per_second as f64;
                let rest = Duration::from_secs_f64(seconds).saturating_sub(started.elapsed());
                if !rest.is_zero() {
                    tokio::time::sleep(rest).await;
                }
            }
        }
    }

    /// Reads entries from the fragment's bookies other than `target`.
    async fn fetch(
        &mut self,
        bookies: &Bookies,
        ledger: &Ledger,
        replica: Replica,
        target: &str,
        entries: &[i64],
    ) -> Result<Vec<Bytes>, CopyError> {
        let ensemble = ledger.ensemble(replica.fragment);
        let mut sources: Vec<usize> = (0..ensemble.len()).collect();
        sources.retain(|at| ensemble[*at] != target);
        // Starting after the replica's own position spreads the reads over the bookies.
        sources.sort_by_key(|at| {
            let has_failed = self.connections.has_failed_recently(&ensemble[*at]);
            (has_failed, *at <= replica.position)
        });
        let mut copies: Vec<Result<Bytes, Vec<String>>> = vec![Err(Vec::new()); entries.len()];
        for position in sources {
            let is_wanted =
                |at: &usize| copies[*at].is_err() && ledger.stores(position, entries[*at]);
            let wanted: Vec<usize> = (0..entries.len()).filter(is_wanted).collect();
            let ids: Vec<i64> = wanted.iter().map(|at| entries[*at]).collect();
            let results = self.read(bookies, &ensemble[position], ledger, &ids).await;
            let results = results.unwrap_or_else(|reason| vec![Err(reason); ids.len()]);
            for (at, result) in wanted.into_iter().zip(results) {
                match (result, &mut copies[at]) {
                    (Ok(stored), copy) => *copy = Ok(stored),
                    (Err(reason), Err(reasons)) => reasons.push(reason),
                    (Err(_), Ok(_)) => {}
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

    async fn add(
        &mut self,
        bookies: &Bookies,
        bookie: &str,
        ledger: &Ledger,
        copies: Vec<Bytes>,
    ) -> Result<(), String> {
        let bytes: usize = copies.iter().map(Bytes::len).sum();
        let add = |stored| Request::Add {
            master_key: ledger.master_key,
            entry: EncodedEntry::parse(stored).expect("Invariant: copies are verified"),
            recovery: true,
            high_priority: false,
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
