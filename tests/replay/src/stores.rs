//! Stores that keep everything in memory and answer at once. Their work is not counted.

use bytes::Bytes;
use hulse_metadata_store::memory::MemoryStore;
use hulse_model::ledger::{Entry, LedgerReply, LedgerRequest};
use hulse_shard::{ShardInput, ShardOutputs};
use hulse_sim_io::SimRng;

pub struct Stores {
    metadata: MemoryStore,
    rng: SimRng,
    /// By id.
    ledgers: Vec<Vec<Bytes>>,
}

impl Stores {
    /// They hold only the namespace `public/default`.
    pub fn new() -> Stores {
        let mut metadata = MemoryStore::reliable();
        let policies = Some(Bytes::from_static(b"{}"));
        let written = metadata.write_externally("/admin/policies/public/default", policies);
        written.expect("the path is valid");
        Stores {
            metadata,
            rng: SimRng::new(1),
            ledgers: Vec::new(),
        }
    }

    /// Takes the shard's requests, and adds the replies to its inputs.
    pub fn answer(&mut self, outputs: &mut ShardOutputs, inputs: &mut Vec<ShardInput>) {
        for request in outputs.ledger.drain(..) {
            inputs.push(ShardInput::Ledger(self.execute(request)));
        }
        self.metadata.submit(std::mem::take(&mut outputs.metadata));
        let replies = self.metadata.step(&mut self.rng);
        inputs.extend(replies.into_iter().map(ShardInput::Metadata));
    }

    fn execute(&mut self, request: LedgerRequest) -> LedgerReply {
        let result = Ok(());
        match request {
            LedgerRequest::Create { op_id, .. } => {
                let result = Ok(self.ledgers.len() as i64);
                self.ledgers.push(Vec::new());
                LedgerReply::Created { op_id, result }
            }
            LedgerRequest::Append {
                ledger,
                entry,
                body,
                ..
            } => {
                // A copy lets the shard free the original, as it does on a real store.
                self.ledgers[ledger as usize].push(Bytes::copy_from_slice(&body));
                LedgerReply::Appended {
                    ledger,
                    entry,
                    result,
                }
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                ..
            } => {
                let entries = (first..=last).map(|entry| Entry {
                    entry,
                    body: self.ledgers[ledger as usize][entry as usize].clone(),
                });
                let result = Ok(entries.collect());
                LedgerReply::Read {
                    op_id,
                    ledger,
                    first,
                    result,
                }
            }
            LedgerRequest::Seal { op_id, ledger, .. } => LedgerReply::Sealed {
                op_id,
                ledger,
                result,
            },
            LedgerRequest::Delete { op_id, ledger } => LedgerReply::Deleted {
                op_id,
                ledger,
                result,
            },
            LedgerRequest::Recover { .. } => unreachable!("no ledger has had an earlier writer"),
        }
    }
}
