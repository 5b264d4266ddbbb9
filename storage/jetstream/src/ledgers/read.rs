//! Reads. A read fetches a whole segment and leaves it in a cache for the reads that follow.

use super::batch::{self, Label};
use super::index::{ENTRY_BYTES, Segment};
use super::{Caller, Ledgers};
use crate::scan::{Content, Scan};
use crate::{Error, lock};
use bytes::Bytes;
use hulse_ledger_store::{Entry, LedgerError};
use serde_json::json;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

const CACHE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bounds the time of a search in the cache.
const CACHE_RUNS_MAX: usize = 1024;

/// Consecutive entries of a ledger.
struct Run {
    ledger: i64,
    first: i64,
    bodies: Vec<Bytes>,
    bytes: usize,
}

impl Run {
    fn end(&self) -> i64 {
        self.first + self.bodies.len() as i64
    }

    fn contains(&self, entry: i64) -> bool {
        (self.first..self.end()).contains(&entry)
    }
}

/// The runs that were used last, the most recent at the back.
#[derive(Default)]
pub(super) struct Cache(VecDeque<Arc<Run>>);

impl Cache {
    fn get(&mut self, ledger: i64, entry: i64) -> Option<Arc<Run>> {
        let has_entry = |run: &Arc<Run>| run.ledger == ledger && run.contains(entry);
        let run = self.0.remove(self.0.iter().rposition(has_entry)?)?;
        self.0.push_back(Arc::clone(&run));
        Some(run)
    }

    fn insert(&mut self, run: Arc<Run>) {
        // The last segment of an open ledger is fetched again when it has grown.
        (self.0).retain(|old| (old.ledger, old.first) != (run.ledger, run.first));
        self.0.push_back(run);
        let mut bytes: usize = self.0.iter().map(|run| run.bytes).sum();
        while (bytes > CACHE_BYTES_MAX || self.0.len() > CACHE_RUNS_MAX)
            && let Some(oldest) = self.0.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }

    pub fn remove(&mut self, ledger: i64) {
        self.0.retain(|run| run.ledger != ledger);
    }
}

impl Ledgers {
    pub(super) async fn read(
        &self,
        caller: &Caller,
        ledger: i64,
        range: RangeInclusive<i64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LedgerError> {
        let (mut next, last) = range.into_inner();
        if next < 0 || next > last {
            let reason = format!("entries {next} to {last} cannot be read");
            return Err(LedgerError::NotAllowed(ledger, reason));
        }
        let _permit = self.scans.acquire().await;
        let sink = Arc::clone(&caller.sink);
        let _ = tokio::task::spawn_blocking(move || sink.wait_for_read_capacity()).await;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        loop {
            let run = match self.run_with(ledger, next).await {
                Ok(run) => run,
                Err(error) if entries.is_empty() => return Err(error),
                Err(_) => return Ok(entries),
            };
            for body in &run.bodies[(next - run.first) as usize..] {
                bytes += body.len();
                if bytes > bytes_max && !entries.is_empty() {
                    return Ok(entries);
                }
                let (entry, body) = (next, body.clone());
                entries.push(Entry { entry, body });
                if entry == last {
                    return Ok(entries);
                }
                next += 1;
            }
        }
    }

    async fn run_with(&self, ledger: i64, entry: i64) -> Result<Arc<Run>, LedgerError> {
        if let Some(run) = lock(&self.cache).get(ledger, entry) {
            return Ok(run);
        }
        let missing = || LedgerError::NoSuchEntry(ledger, entry);
        let segment = self.segment_of(ledger, entry).await?.ok_or_else(missing)?;
        let run = self.fetch(ledger, entry, segment).await?;
        if !run.contains(entry) {
            return Err(missing());
        }
        let run = Arc::new(run);
        lock(&self.cache).insert(Arc::clone(&run));
        Ok(run)
    }

    async fn segment_of(&self, ledger: i64, entry: i64) -> Result<Option<Segment>, LedgerError> {
        if let Some(writer) = lock(&self.writers).get(&ledger) {
            return Ok(writer.index().segment_of(entry));
        }
        let index = match self.sealed_index(ledger).await? {
            Some(index) => index,
            None => self.scan_index(ledger).await?,
        };
        Ok(index.segment_of(entry))
    }

    /// Reads a segment. If entries are missing from it, returns the part around `entry`.
    async fn fetch(&self, ledger: i64, entry: i64, segment: Segment) -> Result<Run, Error> {
        let (subject, Segment { span, messages, .. }) =
            (self.stream.ledger_subject(ledger), segment);
        let mut scan = Scan::span(&self.stream, &subject, span, messages, Content::Whole).await?;
        let starting_at = |first| Run {
            ledger,
            first,
            bodies: Vec::new(),
            bytes: 0,
        };
        let mut run = starting_at(0);
        while let Some(record) = scan.next_record().await? {
            let label = Label::parse(&record.label)?;
            if label.first != run.end() {
                if run.contains(entry) {
                    break;
                }
                run = starting_at(label.first);
            }
            let bytes = record.body.len();
            let bodies = batch::entries(label, record.body)?;
            run.bytes += bytes + bodies.len() * ENTRY_BYTES;
            run.bodies.extend(bodies);
        }
        // A consumer can run on a replica that is behind. A missing entry may be skipped for good,
        // so the stream's leader must confirm that the scan had nothing more to read.
        if !run.contains(entry) && scan.check_complete().is_err() {
            let last = self.stream.get(json!({ "seq": span.last })).await?;
            if last.is_some() {
                scan.check_complete()?;
            }
        }
        Ok(run)
    }
}
