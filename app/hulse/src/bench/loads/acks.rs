//! A subscription in which every other message is done.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::load::{Producer, Sending, expect_calm};
use super::{Bench, With, micros_each, millis, sending};
use crate::link::Link;
use hulse_client_core::{Ack, ClientAsk, ClientEvent, MessageId, Subscribe};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use std::time::Duration;
use tokio::time::{Instant, timeout};

const HOLES: usize = 1_000_000;

/// Acks in one command.
const ACKS: usize = 1000;

/// Acks with a receipt, one at a time, of each turn; and how many turns each of the two has.
const RECEIPTED: usize = 3000;
const TURNS: usize = 2;

/// When nothing came for so long, nothing more comes.
const SILENCE: Duration = Duration::from_secs(1);

impl Bench {
    /// Two million messages, of which a million are acknowledged; a kill; then acks with a receipt.
    pub(super) fn acks(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        let With {
            runtime, report, ..
        } = with;
        report.heading("1 000 000 holes: every other message is acknowledged");
        let broker = self.broker("acks")?;
        let small = Sending {
            size: 10,
            ..sending(&broker, "acks", 1, 1000)
        };
        let (all, written) = runtime.block_on(async {
            drop(open(&broker, &small.topic, "holes", 1).await?);
            drop(open(&broker, &small.topic, "none", 1).await?);
            let producer = Producer::open(&small).await?;
            let until = Instant::now() + Duration::from_secs(300);
            producer.flat_out(until, 2 * HOLES as u64).await?;
            let mut link = open(&broker, &small.topic, "holes", 1000).await?;
            let before = broker.usage().written;
            let all = leave_holes(&mut link).await?;
            Ok::<_, BenchError>((all, broker.usage().written.saturating_sub(before)))
        })?;
        report.add("written for a million acks", written as f64 / 1024.0, "KiB");
        drop(broker);
        let left: Vec<MessageId> = all.iter().copied().step_by(2).collect();
        let broker = self.broker("acks")?;
        runtime.block_on(async {
            // What any first subscription takes is not the holes' fault.
            drop(open(&broker, &broker.topic("other"), "other", 1).await?);
            let began = Instant::now();
            let mut link = open(&broker, &small.topic, "holes", 1000).await?;
            let took = millis(began.elapsed());
            report.add("subscribed again after a kill", took, "ms");
            let (came, wrong) = what_comes(&mut link, &left).await?;
            report.add("messages that come again", came as f64, "");
            report.add("of those, acknowledged before", wrong as f64, "");
            Ok::<_, BenchError>(())
        })?;
        let [none, holes] = runtime.block_on(receipted(&broker, &small.topic, &all, &left))?;
        report.add("an ack with a receipt", none.0, "µs");
        report.add("one with a million holes beside it", holes.0, "µs");
        report.add("the second beside the first", holes.0 / none.0, "");
        report.add("bytes to the disk for an ack", none.1, "");
        report.add("with a million holes", holes.1, "");
        Ok(())
    }
}

/// A connection with one consumer.
async fn open(
    broker: &Broker,
    topic: &str,
    subscription: &str,
    queue_size: u32,
) -> Result<Link, BenchError> {
    let mut link = Link::open(&broker.url).await?;
    link.ask(ClientAsk::Subscribe(Subscribe {
        consumer_id: 1,
        topic: topic.to_owned(),
        subscription: subscription.to_owned(),
        subscription_type: SubType::Exclusive,
        initial_position: InitialPosition::Earliest,
        queue_size,
        name: "bench".to_owned(),
        says_took: false,
        ..Subscribe::default()
    }));
    loop {
        match link.next().await? {
            ClientEvent::Subscribed { .. } => return Ok(link),
            event => expect_calm(&event)?,
        }
    }
}

fn ask_for_ack(link: &mut Link, ids: &[MessageId], receipt: Option<u64>) {
    link.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Individual(ids.to_vec()),
        receipt,
    });
}

/// With a receipt, and waits for it.
async fn ack(link: &mut Link, ids: &[MessageId]) -> Result<(), BenchError> {
    ask_for_ack(link, ids, Some(1));
    loop {
        match link.next().await? {
            ClientEvent::AckConfirmed { error: None, .. } => return Ok(()),
            event => expect_calm(&event)?,
        }
    }
}

/// Takes everything and acknowledges every other message; all of them, in order.
async fn leave_holes(link: &mut Link) -> Result<Vec<MessageId>, BenchError> {
    let mut all = Vec::with_capacity(2 * HOLES);
    while all.len() < 2 * HOLES {
        match link.next().await? {
            ClientEvent::Message(message) => all.push(message.id),
            event => expect_calm(&event)?,
        }
    }
    let done: Vec<MessageId> = all.iter().copied().skip(1).step_by(2).collect();
    for some in done.chunks(ACKS) {
        ask_for_ack(link, some, None);
    }
    // The broker takes them in order.
    ack(link, &done[done.len() - 1..]).await?;
    Ok(all)
}

/// How many messages come, and how many of them are not among those that were `left`, which is in order.
async fn what_comes(link: &mut Link, left: &[MessageId]) -> Result<(usize, usize), BenchError> {
    let (mut came, mut wrong) = (0, 0);
    while let Ok(event) = timeout(SILENCE, link.next()).await {
        match event? {
            ClientEvent::Message(message) => {
                came += 1;
                wrong += usize::from(left.binary_search(&message.id).is_err());
            }
            event => expect_calm(&event)?,
        }
    }
    Ok((came, wrong))
}

/// Microseconds of the broker's processor and bytes to the disk for an ack: of a subscription without holes, and of the
/// one with a million.
async fn receipted(
    broker: &Broker,
    topic: &str,
    all: &[MessageId],
    left: &[MessageId],
) -> Result<[(f64, f64); 2], BenchError> {
    // All over the holes: to close the first one would only move the mark.
    let apart = left.len() / ((TURNS + 1) * RECEIPTED);
    let scattered: Vec<MessageId> = left.iter().copied().step_by(apart).collect();
    let mut links = [
        (open(broker, topic, "none", 1).await?, all),
        (open(broker, topic, "holes", 1).await?, &scattered[..]),
    ];
    let mut sums = [(Duration::ZERO, 0); 2];
    for turn in 0..=TURNS {
        for ((link, ids), sum) in links.iter_mut().zip(&mut sums) {
            let before = broker.usage();
            for id in ids.iter().skip(turn * RECEIPTED).take(RECEIPTED) {
                ack(link, std::slice::from_ref(id)).await?;
            }
            // The first turn also pays for what a start leaves to do.
            if turn == 0 {
                continue;
            }
            let after = broker.usage();
            sum.0 += after.processor.saturating_sub(before.processor);
            sum.1 += after.written.saturating_sub(before.written);
        }
    }
    let count = (TURNS * RECEIPTED) as u64;
    Ok(sums.map(|(used, written)| (micros_each(used, count), written as f64 / count as f64)))
}
