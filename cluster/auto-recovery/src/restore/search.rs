//! Looks for a ledger's entries wherever they are: restored metadata may name other bookies.

use std::collections::BTreeSet;

use bytes::Bytes;
use hulse_bookkeeper_wire::Status;

use crate::Error;
use crate::bookies::Bookies;
use crate::copy::{BadCopy, Copier};
use crate::inventory::Inventory;
use crate::ledger::{End, Ledger};

/// The first entry that no bookie returns.
pub(super) struct Gap {
    /// The ledger before it.
    pub(super) end: End,
    /// Every bookie lacks it or is given up, so none has a copy that is only unreadable.
    pub(super) is_lost: bool,
    /// All bookies have answered that they lack it.
    pub(super) is_absent: bool,
    /// They are also certain that they have not lost it.
    pub(super) is_denied: bool,
}

pub(super) struct Search<'a> {
    pub(super) copier: &'a mut Copier,
    pub(super) bookies: &'a Bookies,
    pub(super) inventory: &'a Inventory,
    /// The operator has said that the bookies which do not answer are lost.
    pub(super) is_final: bool,
    /// Why a bookie has stopped answering since the inventory.
    pub(super) failure: Option<String>,
}

impl Search<'_> {
    /// Fails if what was not found may be on a bookie that nobody has given up.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.failure.as_ref().map_or(Ok(()), |reason| {
            let text = format!("a bookie has stopped answering ({reason}); run the command again");
            Err(Error::Failed(text))
        })
    }

    async fn read(
        &mut self,
        bookie: &String,
        ledger: &Ledger,
        entries: &[i64],
    ) -> Vec<Result<Bytes, BadCopy>> {
        let copies = (self.copier)
            .read_or_skip(self.bookies, bookie, ledger, entries)
            .await;
        let is_known =
            self.bookies.get(bookie).is_some() && !self.inventory.silent.contains(bookie);
        if let Some(reason) = self
            .copier
            .connections
            .recent_failure(bookie)
            .filter(|_| is_known)
        {
            self.failure = Some(reason.to_owned());
        }
        copies
    }

    /// The first gap of a closed ledger that is not due to a failure, or the end of an open one.
    pub(super) async fn gap(&mut self, ledger: &Ledger) -> Option<Gap> {
        let mut length = 0;
        for fragment in ledger.fragments() {
            let sources = self.sources(ledger, fragment);
            let last = ledger.last_entry(fragment);
            let mut remaining = ledger.first_entry(fragment)..=last.unwrap_or(i64::MAX);
            let mut pace = self.copier.begin_series();
            while !remaining.is_empty() {
                let batch: Vec<i64> = remaining.by_ref().take(pace.batch_size).collect();
                let (mut answers, mut sizes) = (Vec::new(), Vec::new());
                for bookie in &sources {
                    answers.push(self.read(bookie, ledger, &batch).await);
                }
                for (at, &entries) in batch.iter().enumerate() {
                    let copies = || answers.iter().map(|copies| &copies[at]);
                    if let Some(stored) = copies().flatten().next() {
                        sizes.push(stored.len() * sources.len());
                        length = ledger.verify(stored).map_or(length, |it| it.length);
                        continue;
                    }
                    let faults = || copies().filter_map(|copy| copy.as_ref().err());
                    let is_absent = faults().all(|it| it.is_absent());
                    let lacks = |(bookie, copies): (&String, &Vec<Result<Bytes, BadCopy>>)| {
                        self.is_given_up(bookie)
                            || copies[at].as_ref().is_err_and(BadCopy::is_absent)
                    };
                    let is_lost = sources.iter().zip(&answers).all(lacks);
                    if is_lost || last.is_none() {
                        return Some(Gap {
                            end: End { entries, length },
                            is_lost,
                            is_absent,
                            is_denied: faults().all(|it| it.is_denied()),
                        });
                    }
                }
                self.copier.end_batch(&mut pace, &sizes).await;
            }
        }
        None
    }

    /// Where a ledger ends, and the body of its last entry. `None` if it has none.
    pub(super) async fn last_entry(&mut self, ledger: &Ledger) -> Option<(End, Bytes)> {
        let (copies, held) = (
            self.inventory.copies(ledger.id),
            self.inventory.summary(ledger.id).entries,
        );
        let entries = match ledger.closed_end() {
            Some(end) => end.entries,
            // Saves reading all of it.
            None if copies
                .iter()
                .any(|(_, it)| it.entries.cast_signed() == held) =>
            {
                held
            }
            None => self.gap(ledger).await?.end.entries,
        };
        if entries == 0 {
            return None;
        }
        let (length, body) = self.entry(ledger, entries - 1).await?;
        Some((End { entries, length }, body))
    }

    /// The length of a ledger up to an entry, and that entry's body.
    pub(super) async fn entry(&mut self, ledger: &Ledger, entry: i64) -> Option<(u64, Bytes)> {
        let copies = self.inventory.copies(ledger.id);
        let mut holders = Vec::from_iter(copies.iter().map(|(bookie, _)| bookie));
        // Apache's bookies do not list their ledgers.
        for fragment in ledger.fragments().rev() {
            let members = ledger.ensemble(fragment).iter();
            holders.extend(members.filter(|it| self.inventory.unlisted.contains(it)));
        }
        for bookie in holders {
            if let Ok(stored) = self.read(bookie, ledger, &[entry]).await.remove(0) {
                let length = ledger.verify(&stored)?.length;
                return Some((length, ledger.body(stored)?));
            }
        }
        None
    }

    /// Whether an open ledger has gone on, or was copied, outside its last ensemble.
    pub(super) fn has_moved(&self, ledger: &Ledger) -> bool {
        let last = ledger.fragments().end - 1;
        self.inventory
            .copies(ledger.id)
            .iter()
            .any(|(bookie, held)| {
                !ledger.ensemble(last).contains(bookie)
                    && held.last_entry >= ledger.first_entry(last)
            })
    }

    /// Whether the bookies that are given up may be the only ones with an open ledger's last entries.
    pub(super) fn has_lost_end(&self, ledger: &Ledger) -> bool {
        let last = ledger.ensemble(ledger.fragments().end - 1).iter();
        let silent = last.filter(|bookie| self.inventory.silent.contains(bookie));
        self.is_final && silent.count() >= ledger.ack_quorum()
    }

    /// Whether each confirmed entry at an open ledger's end must be on a bookie that has kept its disk.
    pub(super) fn has_reliable_end(&self, ledger: &Ledger) -> bool {
        let last = ledger.ensemble(ledger.fragments().end - 1).iter();
        let unreliable =
            last.filter(|bookie| self.is_given_up(bookie) || self.is_rebuilding(bookie));
        unreliable.count() < ledger.ack_quorum()
    }

    /// Fences an open ledger on the bookies that answer. Returns whether all others are given up.
    pub(super) async fn fence(&mut self, ledger: &Ledger) -> bool {
        let mut is_complete = true;
        for bookie in self.sources(ledger, ledger.fragments().end - 1) {
            let mut is_fenced = false;
            if self.copier.connections.recent_failure(&bookie).is_none() {
                let tolerated = self
                    .is_rebuilding(&bookie)
                    .then_some(Status::UNKNOWN_LEDGER_STATE);
                let fence = self.copier.fence(self.bookies, &bookie, ledger, tolerated);
                is_fenced = fence.await.is_ok();
            }
            is_complete &= is_fenced || self.is_given_up(&bookie);
        }
        is_complete
    }

    fn is_given_up(&self, bookie: &String) -> bool {
        self.is_final && self.inventory.silent.contains(bookie)
    }

    fn is_rebuilding(&self, id: &str) -> bool {
        self.bookies
            .get(id)
            .is_some_and(|bookie| bookie.is_rebuilding)
    }

    /// Whether each bookie has as many entries as it should, or else its first and last ones.
    pub(super) async fn seems_complete(&mut self, ledger: &Ledger) -> bool {
        let is_unlisted = |bookie: &str| self.inventory.unlisted.iter().any(|it| it == bookie);
        for replica in ledger
            .replicas()
            .into_iter()
            .filter(|it| is_unlisted(ledger.bookie(*it)))
        {
            let last = ledger.last_entry(replica.fragment).unwrap_or(-1);
            if !self
                .copier
                .has_ends(self.bookies, ledger, replica, last)
                .await
            {
                return false;
            }
        }
        let is_up = |bookie| {
            self.bookies
                .get(bookie)
                .is_some_and(|it| it.address.is_some())
        };
        let counts = ledger.entry_counts(|_| ledger.end().unwrap_or(-1));
        let has_all = |(bookie, count): (&&str, &u64)| {
            is_unlisted(bookie) || self.inventory.entries(ledger.id, bookie) >= *count
        };
        counts
            .iter()
            .all(|it| has_all(it) || !self.is_final && !is_up(it.0))
    }

    fn sources(&self, ledger: &Ledger, fragment: usize) -> BTreeSet<String> {
        let holders = self
            .inventory
            .copies(ledger.id)
            .iter()
            .map(|(bookie, _)| bookie);
        let all = holders
            .chain(&self.inventory.unlisted)
            .chain(ledger.ensemble(fragment));
        all.cloned().collect()
    }
}
