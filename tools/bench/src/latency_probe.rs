//! A producer (100 messages per second) and a consumer that measure latency while the broker is
//! under stress.

use super::BenchError;
use super::clients::{Consumer, ensure_no_failure};
use super::report::Latencies;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, CreateProducer, OutMessage};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

const TOPIC: &str = "persistent://public/default/pulse";

const SEND_INTERVAL: Duration = Duration::from_millis(10);

/// A latency is slow if it exceeds both this and three times the baseline.
const SLOW_THRESHOLD: Duration = Duration::from_millis(2);

/// Length of the windows in which samples are evaluated.
const WINDOW: Duration = Duration::from_millis(500);

/// A running probe.
pub struct LatencyProbe {
    stopped: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<Sample>, BenchError>>,
}

/// The arrival time and latency of one receipt.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    elapsed: Duration,
}

/// The samples of a finished probe.
pub struct Samples(Vec<Sample>);

impl LatencyProbe {
    /// Starts the probe.
    pub async fn start(url: &str) -> Result<LatencyProbe, BenchError> {
        let reader = Consumer::open(url, TOPIC).await?;
        let mut connection = crate::connect::open(url).await?;
        connection.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: TOPIC.to_owned(),
            ..Default::default()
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
            // Open loop: send on schedule regardless of outstanding receipts.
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

    /// Stops the probe and returns its samples.
    pub async fn stop(self) -> Result<Samples, BenchError> {
        self.stopped.store(true, Ordering::Relaxed);
        let samples = self.task.await;
        let samples = samples.map_err(|error| BenchError::Rejected(error.to_string()))??;
        Ok(Samples(samples))
    }
}

impl Samples {
    /// Latencies of the receipts that arrived in `from..to`.
    pub fn between(&self, from: Instant, to: Instant) -> Latencies {
        let mut latencies = Latencies::default();
        let samples = self.0.iter();
        for sample in samples.filter(|sample| sample.at >= from && sample.at < to) {
            latencies.add(sample.elapsed);
        }
        latencies
    }

    /// Time after `end` until latency returns to its level before `begin`. Single outliers come
    /// from the disk or other processes, so the broker has recovered once no later window has a
    /// slow median.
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

/// Waits for a matching event. A failure event is an error.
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
mod tests;
