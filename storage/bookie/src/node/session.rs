//! The requests of one connection, between its socket, the journal and a reader.
//!
//! Reads are answered in the order of their arrival, long polls aside. A version 2 response names
//! only its ledger and entry, so a client would mistake an overtaking plain read for the
//! confirmation of its fence. Writes are answered in their own order.

use std::collections::VecDeque;

use hulse_bookkeeper_wire::server::{Call, Operation, Output, Read, Reply, Tag, Write};
use hulse_bookkeeper_wire::{MasterKey, Status};

use super::reader::{ReadCall, ReadResults};

/// The most reads that are passed to a reader at a time.
const READS_MAX: usize = 512;

/// A change that one connection asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteCall {
    /// Its ledger, its entry and its response header.
    pub tag: Tag,
    /// The change.
    pub write: Write,
}

/// The result of a [`WriteCall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteResult {
    /// The call's tag.
    pub tag: Tag,
    /// The call is the first step of a fencing read.
    pub is_fence: bool,
    /// `Ok` means that the change is durable.
    pub result: Result<(), Status>,
}

/// What a queued read depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    /// It is served or refused.
    Decided(Result<(), Status>),
    /// The next of `fences`.
    Fence,
}

/// One connection's unanswered requests and unsent responses.
#[derive(Debug, Default)]
pub struct Session {
    /// Not yet taken.
    writes: Vec<WriteCall>,
    /// Taken or not, without a result.
    unconfirmed: usize,
    reads: VecDeque<(ReadCall, Condition)>,
    fences: VecDeque<Result<(), Status>>,
    is_reading: bool,
    output: Output,
}

impl Session {
    /// Queues a change.
    pub fn write(&mut self, tag: Tag, write: Write) {
        self.unconfirmed += 1;
        self.writes.push(WriteCall { tag, write });
    }

    /// Queues a read. With `fence`, it starts once the ledger is durably fenced.
    pub fn read(&mut self, tag: Tag, read: Read, fence: Option<MasterKey>) {
        if let Some(key) = fence {
            self.write(tag, Write::Fence(key));
        }
        let condition = fence.map_or(Condition::Decided(Ok(())), |_| Condition::Fence);
        self.reads.push_back((ReadCall { tag, read }, condition));
    }

    /// Answers a request with an error, a read in its turn.
    pub fn refuse(&mut self, Call { tag, operation }: Call, status: Status) {
        match operation {
            Operation::Read(read) | Operation::FencingRead(_, read) => {
                let condition = Condition::Decided(Err(status));
                self.reads.push_back((ReadCall { tag, read }, condition));
            }
            _ => tag.respond(Err(status), &mut self.output),
        }
    }

    /// The changes to pass to [`Node::write`](super::Node::write).
    pub fn take_writes(&mut self) -> Vec<WriteCall> {
        std::mem::take(&mut self.writes)
    }

    /// Takes the results of changes, in the order of the calls.
    pub fn on_written(&mut self, results: Vec<WriteResult>) {
        self.unconfirmed -= results.len();
        for done in results {
            if done.is_fence {
                self.fences.push_back(done.result);
            } else {
                let result = done.result.map(|()| Reply::Done);
                done.tag.respond(result, &mut self.output);
            }
        }
    }

    /// The reads to pass to [`NodeReader::read`](super::NodeReader::read). Empty until the results of
    /// the previous ones are back.
    pub fn take_reads(&mut self) -> Vec<ReadCall> {
        let mut calls = Vec::new();
        while !self.is_reading
            && calls.len() < READS_MAX
            && let Some(&(call, condition)) = self.reads.front()
        {
            let fence = match condition {
                Condition::Fence => self.fences.front().copied(),
                Condition::Decided(result) => Some(result),
            };
            match fence {
                Some(Ok(())) => calls.push(call),
                Some(Err(status)) if calls.is_empty() => {
                    call.tag.respond(Err(status), &mut self.output);
                }
                Some(Err(_)) | None => break,
            }
            self.reads.pop_front();
            if condition == Condition::Fence {
                self.fences.pop_front();
            }
        }
        self.is_reading |= !calls.is_empty();
        calls
    }

    /// Takes the results of reads. Returns the long polls that have to wait.
    pub fn on_read(&mut self, results: ReadResults) -> Vec<ReadCall> {
        self.is_reading = false;
        for (tag, result) in results.answered {
            tag.respond(result, &mut self.output);
        }
        for call in results.unserved.into_iter().rev() {
            self.reads.push_front((call, Condition::Decided(Ok(()))));
        }
        results.waiting
    }

    /// The number of changes without a result.
    pub fn unconfirmed(&self) -> usize {
        self.unconfirmed
    }

    /// The number of unanswered requests. The reads at a reader count as one.
    pub fn pending(&self) -> usize {
        self.unconfirmed + self.reads.len() + usize::from(self.is_reading)
    }

    /// The responses to send.
    pub fn output(&mut self) -> &mut Output {
        &mut self.output
    }
}
