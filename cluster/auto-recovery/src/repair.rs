//! Restores the replicas of one ledger.
//!
//! A registered bookie that lacks entries gets them back. A bookie that is gone, or cannot take
//! them, is replaced: the metadata names the new bookie only after that has confirmed every entry.
//! The last fragment of an open ledger belongs to its writer, so such a ledger must be closed first.
//!
//! A ledger that has all its copies then moves those that share a rack, where it can.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use hulse_model::paths::ledgers::writable_bookies;

use crate::bookies::Bookies;
use crate::closer::Closer;
use crate::copy::{Copier, CopyError, Extent};
use crate::ledger::{Ledger, Replica};
use crate::placement::{self, Improvement};
use crate::{Counters, Error, KnownBookies, Settings, Store};

/// The ledgers that one worker repairs at a time. Their requests share the bookies' syncs and the
/// metadata store's batches.
pub(crate) const LANES: usize = 16;

/// The result of a repair that met no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Complete,
    /// A bookie of the open last fragment must be replaced, and there is a replacement.
    MustClose,
}

pub(crate) struct Repairer {
    store: Store,
    pub(crate) copier: Copier,
    closer: Arc<Closer>,
    bookies: Arc<KnownBookies>,
}

impl Repairer {
    pub(crate) async fn new(
        store: &Store,
        settings: &Settings,
        counters: Arc<Counters>,
    ) -> Result<Repairer, Error> {
        Ok(Repairer {
            store: store.clone(),
            copier: Copier::new(store, settings, counters)?,
            closer: Arc::new(Closer::start(store, settings).await?),
            bookies: Arc::new(KnownBookies::watch(store)?),
        })
    }

    /// Repairers for as many ledgers as are repaired at a time. They share the rate limit.
    pub(crate) fn split(self) -> Vec<Repairer> {
        let with = |copier| Repairer {
            store: self.store.clone(),
            copier,
            closer: Arc::clone(&self.closer),
            bookies: Arc::clone(&self.bookies),
        };
        self.copier.split(LANES).map(with).collect()
    }

    pub(crate) fn bookies(&self) -> &KnownBookies {
        &self.bookies
    }

    /// Repairs what it can. Every entry is verified on `suspects`, and only the ends on others.
    pub(crate) async fn repair(
        &mut self,
        mut ledger: Ledger,
        suspects: &BTreeSet<String>,
    ) -> Result<Outcome, Error> {
        let mut result = Ok(Outcome::Complete);
        for replica in ledger.replicas() {
            let is_suspect = suspects.contains(ledger.bookie(replica));
            match self.repair_replica(&mut ledger, replica, is_suspect).await {
                Ok(Outcome::Complete) => {}
                Ok(Outcome::MustClose) => return Ok(Outcome::MustClose),
                Err(error @ Error::Metadata(_)) => return Err(error),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result?;
        self.spread(&mut ledger).await
    }

    async fn spread(&mut self, ledger: &mut Ledger) -> Result<Outcome, Error> {
        let bookies = self.bookies.get().await?;
        while let Some(Improvement { replica, targets }) = placement::improvement(&bookies, ledger)
        {
            if !placement::uses_racks(&self.store, &bookies).await? {
                break;
            }
            let mut reasons = Vec::new();
            match self
                .replace(&bookies, ledger, replica, targets, &mut reasons)
                .await?
            {
                Some(Outcome::Complete) => {}
                Some(Outcome::MustClose) => return Ok(Outcome::MustClose),
                None => {
                    let reasons = reasons.join("; ");
                    return Err(Error::Failed(format!(
                        "a copy cannot move to another rack: {reasons}"
                    )));
                }
            }
        }
        Ok(Outcome::Complete)
    }

    async fn repair_replica(
        &mut self,
        ledger: &mut Ledger,
        replica: Replica,
        is_suspect: bool,
    ) -> Result<Outcome, Error> {
        let bookies = self.bookies.get().await?;
        let (bookies, copier) = (&*bookies, &mut self.copier);
        let old = ledger.bookie(replica).to_owned();
        let end = ledger.last_entry(replica.fragment);
        let mut reasons = Vec::new();
        if !bookies.is_gone(&old) {
            let (fragment, doubted) = (replica.fragment, Some(replica.position));
            let extent = match end {
                Some(last) => Some(Extent::closed(last)),
                None => copier.open_extent(bookies, ledger, fragment, doubted).await,
            };
            let unknown =
                || Error::Failed(format!("no bookie tells which entries {old} must have"));
            let extent = extent.ok_or_else(unknown)?;
            if !is_suspect && (copier.has_ends(bookies, ledger, replica, extent.confirmed)).await {
                return Ok(Outcome::Complete);
            }
            match copier.fill(bookies, ledger, replica, extent, &old).await {
                Ok(()) => return Ok(Outcome::Complete),
                Err(CopyError::Target(reason)) => reasons.push(reason),
                Err(error) => return Err(Error::Failed(error.to_string())),
            }
        }
        let (ensemble, affinity) = (ledger.ensemble(replica.fragment), ledger.affinity());
        let targets = bookies.replacements(ensemble, replica.position, &affinity);
        if let Some(outcome) = self
            .replace(bookies, ledger, replica, targets, &mut reasons)
            .await?
        {
            return Ok(outcome);
        }
        reasons.push("no further writable bookie is outside the ensemble".to_owned());
        if !affinity.primary.is_empty() {
            reasons.push(format!(
                "the ledger is bound to the bookie groups {:?}",
                affinity.primary
            ));
        }
        let reasons = reasons.join("; ");
        Err(Error::Failed(format!(
            "{old} cannot be replaced: {reasons}"
        )))
    }

    /// Moves a replica to the first of `targets` that takes it. `None` if none does, for these `reasons`.
    async fn replace(
        &mut self,
        bookies: &Bookies,
        ledger: &mut Ledger,
        replica: Replica,
        targets: Vec<String>,
        reasons: &mut Vec<String>,
    ) -> Result<Option<Outcome>, Error> {
        let (old, end) = (
            ledger.bookie(replica).to_owned(),
            ledger.last_entry(replica.fragment),
        );
        let copier = &mut self.copier;
        for new in targets {
            let Some(extent) = end.map(Extent::closed) else {
                return Ok(Some(Outcome::MustClose));
            };
            let mut copied = copier.fill(bookies, ledger, replica, extent, &new).await;
            // The old bookie's fence must be replaced too, or the ledger's writer could go on.
            if copied.is_ok() && !ledger.is_open() {
                copied = copier.fence(bookies, &new, ledger, None).await;
            }
            // A decommissioning that began during the copy has not seen this ledger.
            let registration = format!("{}/{new}", writable_bookies(self.store.root()));
            if copied.is_ok() && self.store.get(&registration).await?.is_none() {
                copied = Err(CopyError::Target(format!("{new} is no longer writable")));
            }
            match copied {
                Ok(()) => {
                    ledger.replace(&self.store, replica, &new).await?;
                    tracing::info!("ledger {}: {new} has replaced {old}", ledger.id);
                    return Ok(Some(Outcome::Complete));
                }
                Err(CopyError::Target(reason)) => reasons.push(reason),
                Err(error) => return Err(Error::Failed(error.to_string())),
            }
        }
        Ok(None)
    }

    /// Fences the ledger's writer and closes the ledger.
    pub(crate) async fn close(&self, ledger: i64) -> Result<(), Error> {
        self.closer.close(ledger).await
    }

    /// Closes several ledgers at once. Returns those that stay open, with the reasons.
    pub(crate) async fn close_all(&self, ledgers: &[i64]) -> Vec<(i64, String)> {
        let results = join_all(ledgers.iter().map(|ledger| self.close(*ledger))).await;
        let failure = |(ledger, result): (&i64, Result<(), Error>)| {
            Some((*ledger, result.err()?.to_string()))
        };
        ledgers.iter().zip(results).filter_map(failure).collect()
    }
}
