//! Reads a compacted ledger in either format, and copies it to the other.
//!
//! Pulsar's has one entry of the topic in each of its own: the length of a `MessageIdData`, that id, the
//! length of the entry, and the entry. The lengths have four bytes.
//!
//! The tombstones that Hulse keeps for lagging consumers are copied too. Pulsar delivers them to all.

use crate::context::{Mode, Pass, Target};
use crate::log::Log;
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes};
use hulse_compaction::{BlockBuilder, Record, decode_block};
use hulse_events::StoredEntry;
use hulse_events::compaction::{CompactedLedger, CompactedSummary};
use hulse_managed_ledger::formats::compacted::last_entry;
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::proto::MessageIdData;
use prost::Message;
use sha2::{Digest, Sha256};

/// A compacted ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compacted {
    /// Whose format it has.
    pub format: Target,
    pub ledger: i64,
    /// The ledger's entries that hold messages.
    pub entries: i64,
    /// It stands for the topic's entries up to here.
    pub horizon: Position,
}

impl Compacted {
    /// Visits the topic's entries in it.
    pub async fn scan(
        &self,
        pass: &Pass<'_>,
        mut visit: impl AsyncFnMut(StoredEntry) -> Result<()>,
    ) -> Result<()> {
        let (mut next, mut previous) = (0, Position::EARLIEST);
        while next < self.entries {
            for body in pass
                .cluster
                .ledgers
                .read(self.ledger, None, next, self.entries - 1)
                .await?
            {
                let damaged = || {
                    format!(
                        "entry {next} of the compacted ledger {} is damaged",
                        self.ledger
                    )
                };
                for entry in self.decode(body).with_context(damaged)? {
                    let is_intact = EntryHeaders::parse(&entry.body)
                        .is_ok_and(|it| it.verify_checksum().is_ok());
                    ensure!(
                        is_intact && previous < entry.position && entry.position <= self.horizon,
                        damaged()
                    );
                    previous = entry.position;
                    visit(entry).await?;
                }
                next += 1;
            }
        }
        Ok(())
    }

    fn decode(&self, mut body: Bytes) -> Option<Vec<StoredEntry>> {
        if self.format == Target::Hulse {
            let entry = |it: Record| {
                Some(StoredEntry {
                    position: it.position,
                    body: it.to_entry()?,
                })
            };
            return decode_block(body).ok()?.into_iter().map(entry).collect();
        }
        let mut part = || {
            let length = body.try_get_u32().ok()? as usize;
            (length <= body.len()).then(|| body.split_to(length))
        };
        let id = MessageIdData::decode(part()?).ok()?;
        Some(vec![StoredEntry {
            position: Position::from_wire(id.ledger_id?, id.entry_id?),
            body: part()?,
        }])
    }

    /// Copies it to a new ledger in the target's format, and compares the two.
    pub async fn convert(&self, pass: &Pass<'_>, log: &Log) -> Result<CompactedLedger> {
        let _permit = pass.bulk_reads.acquire().await?;
        let mut writer = pass
            .create_ledger(log.settings.quorum, pass.target == Target::Hulse)
            .await?;
        let mut summary = CompactedSummary {
            horizon: self.horizon,
            blocks: 0,
            entries: 0,
            bytes: 0,
            last: None,
            last_tombstone: None,
        };
        let (mut blocks, mut digest) = (
            BlockBuilder::new(pass.broker().topics.compaction.block_bytes),
            Sha256::new(),
        );
        let mut append = async |summary: &mut CompactedSummary, body: Bytes| {
            summary.blocks += 1;
            summary.bytes += body.len() as u64;
            writer.append(body).await
        };
        let source = Compacted {
            entries: if pass.mode == Mode::Survey {
                0
            } else {
                self.entries
            },
            ..*self
        };
        source
            .scan(pass, async |entry| {
                add(&mut digest, &entry);
                summary.entries += 1;
                if pass.target == Target::Pulsar {
                    return append(&mut summary, encode_for_pulsar(&entry)).await;
                }
                let (record, last) = Record::from_entry(entry.position, entry.body);
                summary.last = last.or(summary.last);
                match blocks.push(&record) {
                    Some(block) => append(&mut summary, block).await,
                    None => Ok(()),
                }
            })
            .await?;
        if pass.target == Target::Hulse {
            append(&mut summary, blocks.finish()).await?;
            writer
                .append(last_entry(&CompactedLedger {
                    ledger: writer.ledger(),
                    summary,
                }))
                .await?;
        }
        let ledger = writer.close().await?.ledger;
        if pass.is_converting() {
            let (copy, mut found) = (
                Compacted {
                    format: pass.target,
                    ledger,
                    entries: summary.blocks.into(),
                    ..*self
                },
                Sha256::new(),
            );
            copy.scan(pass, async |entry| {
                add(&mut found, &entry);
                Ok(())
            })
            .await?;
            ensure!(
                found.finalize() == digest.finalize(),
                "the compacted view changed in the conversion"
            );
        }
        Ok(CompactedLedger { ledger, summary })
    }
}

fn add(digest: &mut Sha256, entry: &StoredEntry) {
    digest.update(format!("{}:{}", entry.position, entry.body.len()));
    digest.update(&entry.body);
}

fn encode_for_pulsar(entry: &StoredEntry) -> Bytes {
    let (ledger, entry_id) = entry.position.to_wire();
    let id = MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry_id),
        ..MessageIdData::default()
    };
    let mut out = Vec::new();
    for part in [&id.encode_to_vec()[..], &entry.body] {
        out.put_u32(part.len() as u32);
        out.put_slice(part);
    }
    out.into()
}
