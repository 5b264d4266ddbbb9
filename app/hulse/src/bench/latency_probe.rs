//! A client that sends a message a hundred times a second, and one that reads along, while others make trouble: how the broker
//! feels from outside.

use super::BenchError;
use super::clients::{Consumer, ensure_no_failure};
use super::report::Latencies;
use crate::connection::Connection;
use hulse_client_core::{ClientEvent, ClientRequest, CreateProducer, OutMessage};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

const TOPIC: &str = "persistent://public/default/pulse";

/// Between two messages.
const SEND_INTERVAL: Duration = Duration::from_millis(10);

/// A receipt that takes longer than this, and three times as long as usual, is a late one.
const SLOW_THRESHOLD: Duration = Duration::from_millis(2);

/// Receipts of so long are looked at together.
const WINDOW: Duration = Duration::from_millis(500);

/// The client while it sends.
pub struct LatencyProbe {
    stopped: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<Sample>, BenchError>>,
}

/// A message: when its receipt came, and how long it took.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    elapsed: Duration,
}

/// What it felt.
pub struct Samples(Vec<Sample>);

impl LatencyProbe {
    /// Begins.
    pub async fn start(url: &str) -> Result<LatencyProbe, BenchError> {
        let reader = Consumer::open(url, TOPIC).await?;
        let mut connection = Connection::open(url).await?;
        connection.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: TOPIC.to_owned(),
            name: None,
        }));
        await_event(&mut connection, |event| {
            matches!(event, ClientEvent::ProducerCreated { .. })
        })
        .await?;
        let stopped = Arc::new(AtomicBool::new(false));
        let until = Arc::clone(&stopped);
        let task = tokio::spawn(async move {
            let mut reading = pin!(reader.consume_forever());
            let mut samples = Vec::new();
            // Sent when they are due, whatever became of those before.
            let mut in_flight: VecDeque<Instant> = VecDeque::new();
            let mut due = Instant::now();
            while !until.load(Ordering::Relaxed) || !in_flight.is_empty() {
                tokio::select! {
                    error = &mut reading => return Err(error),
                    event = connection.next() => match event? {
                        ClientEvent::Sent { .. } => samples.extend(in_flight.pop_front().map(|due| Sample {
                            at: Instant::now(),
                            elapsed: due.elapsed(),
                        })),
                        event => ensure_no_failure(&event)?,
                    },
                    () = sleep_until(due), if !until.load(Ordering::Relaxed) => {
                        connection.request(ClientRequest::Send {
                            producer_id: 1,
                            token: 0,
                            messages: vec![OutMessage::default()],
                            batch: false,
                        });
                        in_flight.push_back(due);
                        due += SEND_INTERVAL;
                    }
                }
            }
            Ok(samples)
        });
        Ok(LatencyProbe { stopped, task })
    }

    /// Ends.
    pub async fn stop(self) -> Result<Samples, BenchError> {
        self.stopped.store(true, Ordering::Relaxed);
        let samples = self.task.await;
        let samples = samples.map_err(|error| BenchError::Rejected(error.to_string()))??;
        Ok(Samples(samples))
    }
}

impl Samples {
    /// How long receipts took between two moments.
    pub fn between(&self, from: Instant, to: Instant) -> Latencies {
        let mut latencies = Latencies::default();
        let samples = self.0.iter();
        for sample in samples.filter(|sample| sample.at >= from && sample.at < to) {
            latencies.add(sample.elapsed);
        }
        latencies
    }

    /// How long after `end` receipts are as quick again as they were before `begin`. A single late one is the disk's, or
    /// somebody else's on this machine: it is over when half of those of a moment are in time, and of all moments after it.
    pub fn recovery_time(&self, begin: Instant, end: Instant) -> Duration {
        let long_ago = begin.checked_sub(Duration::from_secs(86_400));
        let baseline = self
            .between(long_ago.unwrap_or(begin), begin)
            .quantile_ms(500);
        let threshold = (SLOW_THRESHOLD.as_secs_f64() * 1000.0).max(baseline * 3.0);
        let last = self.0.last().map_or(end, |sample| sample.at);
        let mut recovered_at = end;
        let mut window_start = end;
        while window_start < last {
            let next = window_start + WINDOW;
            let mut samples = self.between(window_start, next);
            if samples.is_empty() || samples.quantile_ms(500) > threshold {
                recovered_at = next;
            }
            window_start = next;
        }
        recovered_at - end
    }
}

/// Waits for one event; one that says no is an error.
pub async fn await_event(
    connection: &mut Connection,
    is_match: impl Fn(&ClientEvent) -> bool,
) -> Result<(), BenchError> {
    loop {
        let event = connection.next().await?;
        if is_match(&event) {
            return Ok(());
        }
        ensure_no_failure(&event)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{Sample, Samples};
    use std::time::Duration;
    use tokio::time::Instant;

    #[test]
    fn recovery_ends_when_latency_returns_to_baseline() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        // Slow from the third second to the sixth, and once much later.
        let samples = (0..100).map(|number| {
            let is_slow = (30..60).contains(&number) || number == 90;
            Sample {
                at: at(number * 100),
                elapsed: Duration::from_millis(if is_slow { 500 } else { 1 }),
            }
        });
        let recorded = Samples(samples.collect());
        assert_eq!(
            recorded.recovery_time(at(3000), at(5000)),
            Duration::from_secs(1)
        );
        assert_eq!(recorded.recovery_time(at(3000), at(6000)), Duration::ZERO);
    }
}
