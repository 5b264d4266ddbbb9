//! A client that sends a message a hundred times a second, and one that reads along, while others make trouble: how the broker
//! feels from outside.

use super::BenchError;
use super::load::{Consumer, expect_calm};
use super::report::Latencies;
use crate::link::Link;
use hulse_client_core::{ClientAsk, ClientEvent, CreateProducer, OutMessage};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

const TOPIC: &str = "persistent://public/default/pulse";

/// Between two messages.
const PAUSE: Duration = Duration::from_millis(10);

/// A receipt that takes longer than this, and three times as long as usual, is a late one.
const LATE: Duration = Duration::from_millis(2);

/// Receipts of so long are looked at together.
const MOMENT: Duration = Duration::from_millis(500);

/// The client while it sends.
pub struct Pulse {
    ended: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<Beat>, BenchError>>,
}

/// A message: when its receipt came, and how long it took.
#[derive(Clone, Copy, Debug)]
struct Beat {
    at: Instant,
    took: Duration,
}

/// What it felt.
pub struct Felt(Vec<Beat>);

impl Pulse {
    /// Begins.
    pub async fn start(url: &str) -> Result<Pulse, BenchError> {
        let reader = Consumer::open(url, TOPIC).await?;
        let mut link = Link::open(url).await?;
        link.ask(ClientAsk::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: TOPIC.to_owned(),
            name: None,
        }));
        await_event(&mut link, |event| {
            matches!(event, ClientEvent::ProducerCreated { .. })
        })
        .await?;
        let ended = Arc::new(AtomicBool::new(false));
        let until = Arc::clone(&ended);
        let task = tokio::spawn(async move {
            let mut reading = pin!(reader.read_along());
            let mut beats = Vec::new();
            // Sent when they are due, whatever became of those before.
            let mut under_way: VecDeque<Instant> = VecDeque::new();
            let mut due = Instant::now();
            while !until.load(Ordering::Relaxed) || !under_way.is_empty() {
                tokio::select! {
                    error = &mut reading => return Err(error),
                    event = link.next() => match event? {
                        ClientEvent::Sent { .. } => beats.extend(under_way.pop_front().map(|due| Beat {
                            at: Instant::now(),
                            took: due.elapsed(),
                        })),
                        event => expect_calm(&event)?,
                    },
                    () = sleep_until(due), if !until.load(Ordering::Relaxed) => {
                        link.ask(ClientAsk::Send {
                            producer_id: 1,
                            token: 0,
                            messages: vec![OutMessage::default()],
                            batch: false,
                        });
                        under_way.push_back(due);
                        due += PAUSE;
                    }
                }
            }
            Ok(beats)
        });
        Ok(Pulse { ended, task })
    }

    /// Ends.
    pub async fn stop(self) -> Result<Felt, BenchError> {
        self.ended.store(true, Ordering::Relaxed);
        let beats = self.task.await;
        let beats = beats.map_err(|error| BenchError::Refused(error.to_string()))??;
        Ok(Felt(beats))
    }
}

impl Felt {
    /// How long receipts took between two moments.
    pub fn between(&self, from: Instant, to: Instant) -> Latencies {
        let mut latencies = Latencies::default();
        let beats = self.0.iter();
        for beat in beats.filter(|beat| beat.at >= from && beat.at < to) {
            latencies.add(beat.took);
        }
        latencies
    }

    /// How long after `end` receipts are as quick again as they were before `begin`. A single late one is the disk's, or
    /// somebody else's on this machine: it is over when half of those of a moment are in time, and of all moments after it.
    pub fn calm_after(&self, begin: Instant, end: Instant) -> Duration {
        let long_ago = begin.checked_sub(Duration::from_secs(86_400));
        let usual = self.between(long_ago.unwrap_or(begin), begin).within(500);
        let late = (LATE.as_secs_f64() * 1000.0).max(usual * 3.0);
        let last = self.0.last().map_or(end, |beat| beat.at);
        let mut calm_at = end;
        let mut moment = end;
        while moment < last {
            let next = moment + MOMENT;
            let mut beats = self.between(moment, next);
            if beats.is_empty() || beats.within(500) > late {
                calm_at = next;
            }
            moment = next;
        }
        calm_at - end
    }
}

/// Waits for one event; one that says no is an error.
pub async fn await_event(
    link: &mut Link,
    is_it: impl Fn(&ClientEvent) -> bool,
) -> Result<(), BenchError> {
    loop {
        let event = link.next().await?;
        if is_it(&event) {
            return Ok(());
        }
        expect_calm(&event)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{Beat, Felt};
    use std::time::Duration;
    use tokio::time::Instant;

    #[test]
    fn it_is_calm_when_receipts_are_quick_again() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        // Slow from the third second to the sixth, and once much later.
        let beats = (0..100).map(|number| {
            let is_slow = (30..60).contains(&number) || number == 90;
            Beat {
                at: at(number * 100),
                took: Duration::from_millis(if is_slow { 500 } else { 1 }),
            }
        });
        let felt = Felt(beats.collect());
        assert_eq!(felt.calm_after(at(3000), at(5000)), Duration::from_secs(1));
        assert_eq!(felt.calm_after(at(3000), at(6000)), Duration::ZERO);
    }
}
