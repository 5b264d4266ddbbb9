//! An ack in a transaction. It is sent at once and never repeated, which would be a conflict.
//!
//! A cumulative one names each message that it stands for. The broker then reports one that another
//! consumer has had too, and leaves out what was not delivered. Apache Pulsar would also forget where
//! within a batch its own cumulative ack ends, and acknowledge the rest when it loads the topic again.
//! Hulse is told what the ack stands for, so that the next consumer waits for its outcome.

use super::Envelope;
use super::hooks::AckKind;
use super::unanswered::{RUNS_MAX, Run};
use crate::transaction::{Operation, Progress};
use crate::util::lock;
use crate::{Client, Error, ErrorKind, Result, Transaction, TransactionId};
use hulse_pulsar_wire::client::{ClusterId, PendingAck};
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The entries in one ACK. For more, Hulse gets a cumulative one, because it limits the others.
const ENTRIES_MAX: usize = 1000;

#[derive(Clone)]
pub(crate) struct TransactionalAck {
    pub transaction: TransactionId,
    pub cluster: ClusterId,
    pub generation: u64,
    pub kind: AckType,
    pub is_in_order: bool,
    pub entries: Vec<PendingAck>,
}

/// Settles a message when it is dropped, so that staging keeps the partition until then.
struct Answer<'a> {
    message: &'a Envelope,
    kind: AckType,
    is_first: bool,
    /// Whether it must be asked for, because the end of the transaction may not bring it back.
    must_return: bool,
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        let delivery = &self.message.delivery;
        if self.must_return && delivery.partition.options.is_shared() {
            delivery.redeliver(Duration::ZERO);
        } else if self.must_return && !delivery.is_stale() {
            drop(delivery.partition.take_back(self.kind));
        }
        let is_last = (self.message.batch).is_none_or(|(index, size)| index + 1 == size);
        delivery.settle(match self.kind {
            AckType::Cumulative if is_last => u32::MAX,
            _ => self.is_first.into(),
        });
    }
}

/// What a cumulative ack stands for.
struct Covered {
    runs: Vec<Run>,
    has_repeats: bool,
    /// If the runs cannot be listed: whether the broker's cumulative ack would cover more than them.
    unlisted: Option<bool>,
    /// The transactions with earlier messages whose outcome it waits for.
    ending: Vec<Arc<Progress>>,
}

impl Covered {
    /// Takes the unanswered messages up to this one, unless the partition has gone back.
    fn take(message: &Envelope, progress: &Arc<Progress>) -> Option<Covered> {
        let (delivery, partition) = (&message.delivery, &message.delivery.partition);
        // If an earlier transaction is aborted, its messages must be committed before this one.
        let holders = partition.with_acks(|acks| acks.holders()).into_iter();
        let earlier = holders.filter(|it| it.id() != progress.id());
        let (ending, open): (Vec<_>, Vec<_>) = earlier.partition(|it| it.is_ending());
        open.iter().for_each(|it| progress.follow(it));
        let has_unconfirmed = open.iter().any(|it| !it.is_confirmed());
        lock(&partition.unacked).remove_up_to(message.ack_id());
        let is_hulse = partition.is_on_hulse.load(Relaxed);
        partition.with_acks(|acks| {
            let serial = delivery.serial.filter(|_| !delivery.is_stale())?;
            let mut runs = Vec::new();
            let is_complete =
                (acks.unanswered).take_up_to(serial, message.batch, |it| runs.push(it));
            let has_gap = has_unconfirmed
                || delivery.gap.is_some()
                || acks.unanswered.first_before(delivery.position).is_some()
                || runs.iter().any(|it| it.last() > delivery.position);
            let is_long = runs.iter().map(Run::len).sum::<usize>() > ENTRIES_MAX;
            let has_repeats = acks.unanswered.take_repeats();
            let first = runs
                .iter()
                .map(Run::first)
                .fold(delivery.position, Ord::min);
            let holder = acks.hold(progress, first);
            holder.is_cumulative = match is_hulse {
                true => !is_complete || is_long && !has_gap,
                false => !is_complete || holder.is_cumulative,
            };
            Some(Covered {
                runs,
                has_repeats,
                unlisted: holder.is_cumulative.then_some(has_gap),
                ending,
            })
        })
    }
}

/// It joins the transaction and takes its messages here, and not when the future is first polled. A
/// later cumulative ack would otherwise stand for them if this one is slow or fails.
pub(super) fn run(
    message: &Envelope,
    kind: AckType,
    transaction: &Transaction,
    client: &Client,
) -> impl Future<Output = Result<()>> {
    let (operation, partition) = (transaction.start(), &message.delivery.partition);
    let goes_back = operation.is_ok()
        && !partition.options.is_shared()
        && !partition.is_revoked(message.delivery.generation);
    let mut covered = None;
    if goes_back && let Ok(operation) = &operation {
        transaction.add_ordered(partition, kind);
        let (delivery, progress) = (&message.delivery, operation.progress());
        if kind == AckType::Cumulative {
            covered = Covered::take(message, progress);
        } else if delivery.serial.is_some() {
            message.leave_unanswered();
            let first = delivery.entries().min().unwrap_or(delivery.position);
            partition.with_acks(|acks| _ = acks.hold(progress, first));
        }
    }
    let answer = Answer {
        message,
        kind,
        is_first: message.answer(),
        must_return: !goes_back,
    };
    // If the transaction has ended, this drops the answer, so that the message goes back at once.
    let started = operation.map(|operation| (answer, operation));
    async move {
        let (mut answer, operation) = started?;
        let sender = Sender {
            message,
            is_cumulative: kind == AckType::Cumulative,
            transaction,
            operation: &operation,
            client,
        };
        let result = client
            .in_time("confirm the ack", sender.run(kind, covered))
            .await;
        if result.is_err() {
            operation.progress().note_ack_error();
        }
        answer.must_return &= result.is_err();
        operation.finish(&result);
        result.inspect(|()| {
            message.report(match kind {
                AckType::Individual => AckKind::Individual,
                AckType::Cumulative => AckKind::Cumulative,
            });
        })
    }
}

struct Sender<'a> {
    message: &'a Envelope,
    is_cumulative: bool,
    transaction: &'a Transaction,
    operation: &'a Operation,
    client: &'a Client,
}

impl Sender<'_> {
    async fn run(&self, kind: AckType, covered: Option<Covered>) -> Result<()> {
        let (message, delivery) = (self.message, &self.message.delivery);
        let partition = &delivery.partition;
        if kind == AckType::Cumulative && partition.options.is_shared() {
            let text = "a cumulative ack needs an Exclusive or Failover subscription";
            return Err(Error::invalid(text));
        }
        if partition.driver().has_stopped() {
            return Err(partition.revoked());
        }
        let subscription = Some(partition.options.subscription.clone());
        (self.transaction.add(partition.name.clone(), subscription)).await?;
        if kind == AckType::Cumulative {
            return self.run_cumulative(covered).await;
        }
        // Apache Pulsar misses a second ack once all messages of the batch are in transactions.
        if message.batch.is_some() && !partition.is_on_hulse.load(Relaxed) {
            let own = self.operation.progress();
            // A transaction locks its partitions, so it is not locked within theirs.
            let earlier = partition.with_acks(|acks| acks.claim(own, message.ack_id()));
            let conflicts = |it: &Arc<Progress>| {
                Arc::ptr_eq(it, own) || it.cluster() == own.cluster() && it.keeps_acks()
            };
            if earlier.iter().any(conflicts) {
                return Err(self.acknowledged_already());
            }
        }
        let chunks = delivery.chunks.iter();
        let chunks = chunks.map(|&position| PendingAck {
            position,
            batch: None,
        });
        let entries = chunks.chain([self.own(kind)]).collect();
        self.send(kind, entries).await
    }

    async fn run_cumulative(&self, covered: Option<Covered>) -> Result<()> {
        let (message, delivery) = (self.message, &self.message.delivery);
        let partition = &delivery.partition;
        let covered = covered.ok_or_else(|| partition.revoked())?;
        for earlier in &covered.ending {
            _ = earlier.ended().await;
        }
        if delivery.is_stale() {
            return Err(partition.revoked());
        }
        let (runs, is_hulse) = (covered.runs, partition.is_on_hulse.load(Relaxed));
        let is_within_batch = message.batch.is_some_and(|(index, size)| index + 1 < size);
        match covered.unlisted {
            _ if covered.has_repeats => {
                let text = format!(
                    "the ack would cover messages of {} that came twice",
                    partition.name
                );
                Err(Error::new(ErrorKind::Conflict, text))
            }
            Some(has_gap) if has_gap || is_within_batch && !is_hulse => {
                let text = format!(
                    "a cumulative ack for over {RUNS_MAX} ranges of entries cannot leave out a message"
                );
                Err(Error::new(ErrorKind::NotAllowed, text))
            }
            Some(_) => (self.send(AckType::Cumulative, vec![self.own(AckType::Cumulative)])).await,
            None if runs.is_empty() => Err(self.acknowledged_already()),
            None => self.send_all(runs, is_hulse).await,
        }
    }

    fn acknowledged_already(&self) -> Error {
        let text = format!("the message {} is acknowledged already", self.message.id());
        Error::new(ErrorKind::Conflict, text)
    }

    async fn send_all(&self, runs: Vec<Run>, is_hulse: bool) -> Result<()> {
        let mut entries = Vec::new();
        for run in &runs {
            for entry in run.pending_acks() {
                // Apache Pulsar compares only acks of parts of a batch with those of other consumers.
                if let Some((rest, size @ 2..)) = &entry.batch
                    && !is_hulse
                    && entries.is_empty()
                    && rest.is_empty()
                {
                    let parts = [0..1, 1..*size];
                    entries.extend(parts.map(|it| PendingAck::of_batch(entry.position, *size, it)));
                    continue;
                }
                if entries.len() == ENTRIES_MAX {
                    self.send(AckType::Individual, std::mem::take(&mut entries))
                        .await?;
                }
                entries.push(entry);
            }
        }
        self.send(AckType::Individual, entries).await
    }

    /// What an ack of this kind takes of the message's own entry.
    fn own(&self, kind: AckType) -> PendingAck {
        let position = self.message.delivery.position;
        let Some((index, size)) = self.message.batch else {
            return PendingAck {
                position,
                batch: None,
            };
        };
        let first = if kind == AckType::Cumulative {
            0
        } else {
            index
        };
        PendingAck::of_batch(position, size, first..=index)
    }

    async fn send(&self, kind: AckType, entries: Vec<PendingAck>) -> Result<()> {
        let (delivery, progress) = (&self.message.delivery, self.operation.progress());
        let ack = TransactionalAck {
            transaction: progress.id(),
            cluster: progress.cluster(),
            generation: delivery.generation,
            kind,
            is_in_order: self.is_cumulative && delivery.partition.is_on_hulse.load(Relaxed),
            entries,
        };
        let attempt = || async {
            self.operation.check()?;
            let (partition, ack) = (delivery.partition.clone(), ack.clone());
            let driver = delivery.partition.driver();
            (driver.ask(move |state, reply| state.ack_in_transaction(&partition, ack, reply))).await
        };
        self.client.retry(attempt).await?
    }
}
