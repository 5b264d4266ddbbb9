//! Restores the replicas of one ledger.
//!
//! A registered bookie that lacks entries gets them back. A bookie that is gone, or cannot take
//! them, is replaced: the metadata names the new bookie only after that has confirmed every entry.
//! The last fragment of an open ledger belongs to its writer, so such a ledger must be closed first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hulse_ledger_store::{
    LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, ReplySink, Wakeup,
};
use hulse_model::paths::ledgers::writable_bookies;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::copy::{Copier, CopyError, Extent};
use crate::ledger::{Ledger, Replica};
use crate::{Counters, Error, Settings, Store};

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
    ledgers: Arc<dyn LedgerStore>,
    /// Created for the first ledger that must be closed.
    client: Option<(Box<dyn LedgerClient>, mpsc::UnboundedReceiver<LedgerReply>)>,
    bookies: Option<(Instant, Arc<Bookies>)>,
    bookies_age_max: Duration,
}

impl Repairer {
    pub(crate) async fn new(
        store: &Store,
        settings: &Settings,
        counters: Arc<Counters>,
    ) -> Result<Repairer, Error> {
        let client = hulse_bookkeeper_client::Settings {
            accepts_restore: settings.accepts_restore,
            ledgers_root: store.root().to_owned(),
            request_timeout: settings.request_timeout,
            frame_bytes_max: settings.frame_bytes_max,
            ..hulse_bookkeeper_client::Settings::default()
        };
        let tls = settings.tls.as_ref();
        let ledgers = hulse_bookkeeper_client::start_with_tls(store.metadata(), client, tls).await;
        Ok(Repairer {
            store: store.clone(),
            copier: Copier::new(store, settings, counters)?,
            ledgers: ledgers.map_err(|error| Error::Failed(error.to_string()))?,
            client: None,
            bookies: None,
            bookies_age_max: settings.retry_delay,
        })
    }

    /// The bookies as read a moment ago.
    pub(crate) async fn bookies(&mut self) -> Result<Arc<Bookies>, Error> {
        if let Some((read_at, bookies)) = &self.bookies
            && read_at.elapsed() < self.bookies_age_max
        {
            return Ok(Arc::clone(bookies));
        }
        self.read_bookies().await
    }

    pub(crate) async fn read_bookies(&mut self) -> Result<Arc<Bookies>, Error> {
        let bookies = Arc::new(Bookies::read(&self.store).await?);
        self.bookies = Some((Instant::now(), Arc::clone(&bookies)));
        Ok(bookies)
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
        result
    }

    async fn repair_replica(
        &mut self,
        ledger: &mut Ledger,
        replica: Replica,
        is_suspect: bool,
    ) -> Result<Outcome, Error> {
        let bookies = self.bookies().await?;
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
        for new in bookies.replacements(ensemble, replica.position, &affinity) {
            let Some(extent) = end.map(Extent::closed) else {
                return Ok(Outcome::MustClose);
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
                    return Ok(Outcome::Complete);
                }
                Err(CopyError::Target(reason)) => reasons.push(reason),
                Err(error) => return Err(Error::Failed(error.to_string())),
            }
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

    /// Fences the ledger's writer and closes the ledger.
    pub(crate) async fn close(&mut self, ledger: i64) -> Result<(), Error> {
        let failures = self.close_all(&[ledger]).await?;
        (failures.into_iter().next()).map_or(Ok(()), |(_, reason)| Err(Error::Failed(reason)))
    }

    /// Closes several ledgers at once. Returns those that stay open, with the reasons.
    pub(crate) async fn close_all(&mut self, ledgers: &[i64]) -> Result<Vec<(i64, String)>, Error> {
        let (client, replies) = self.client.get_or_insert_with(|| {
            let (sender, replies) = mpsc::unbounded_channel();
            (self.ledgers.connect(Arc::new(Replies(sender))), replies)
        });
        let recover = |(op_id, &ledger)| LedgerRequest::Recover { op_id, ledger };
        client.submit((0..).zip(ledgers).map(recover).collect());
        let mut failures = Vec::new();
        for _ in ledgers {
            let Some(LedgerReply::Recovered { ledger, result, .. }) = replies.recv().await else {
                return Err(Error::Failed("the ledger client has stopped".to_owned()));
            };
            match result {
                Ok(_) | Err(LedgerError::NoSuchLedger(_)) => {}
                Err(error) => failures.push((ledger, error.to_string())),
            }
        }
        Ok(failures)
    }
}

struct Replies(mpsc::UnboundedSender<LedgerReply>);

impl ReplySink for Replies {
    fn push(&self, replies: Vec<LedgerReply>) {
        replies.into_iter().for_each(|it| _ = self.0.send(it));
    }

    fn wake(&self, _: Wakeup) {}

    fn wait_for_read_capacity(&self) {}
}
