//! From producer to consumer.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::load::{Consumer, Pace, Producer};
use super::super::relay;
use super::super::report::Latencies;
use super::{Bench, MESSAGE_BYTES, With, one_thread, sending};
use std::time::Duration;
use tokio::time::Instant;

/// Between two messages.
const INTERVAL: Duration = Duration::from_micros(200);

/// 60 ms of messages, then 40 ms of rest. A virtual machine often has so much processor time in each tenth of a second, in which
/// its host's own work for it counts too, and where both processors wake each other up all the time that is used up before the tenth of
/// a second is over: everything stands still for the rest of it, whatever the broker does.
const WITH_RESTS: Pace = Pace {
    interval: INTERVAL,
    turn: 300,
    rest: Duration::from_millis(40),
};

impl Bench {
    /// Single messages, one each 0.2 ms: without an end, then with rests; then both without a broker.
    pub(super) fn through(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        let With { report, probe, .. } = with;
        let runtime = one_thread()?;
        report.heading("from producer to consumer, 5 000 single messages a second");
        let broker = self.broker("through")?;
        runtime.block_on(async {
            // A broker that has just started writes its first file before its first receipt: that is `start`'s figure.
            let first = Producer::open(&sending(&broker, "first", 1, 1)).await?;
            first.flat_out(Instant::now() + self.each, 1).await
        })?;
        for (name, pace) in [
            ("producer to consumer", Pace::steady(INTERVAL)),
            ("producer to consumer, with rests", WITH_RESTS),
        ] {
            let mut carried =
                Latencies::watched(|| runtime.block_on(self.carried(&broker, name, pace)))?;
            report.add_latency(name, &mut carried);
        }
        for (name, pace) in [
            ("bare relay", Pace::steady(INTERVAL)),
            ("bare relay, with rests", WITH_RESTS),
        ] {
            let failed = |error| BenchError::File("127.0.0.1".to_owned(), error);
            let mut carried = Latencies::watched(|| {
                relay::carried(&runtime, probe, MESSAGE_BYTES, pace, self.each).map_err(failed)
            })?;
            report.add_latency(name, &mut carried);
        }
        Ok(())
    }

    /// How long after it was due each message came to a consumer.
    async fn carried(
        &self,
        broker: &Broker,
        name: &str,
        pace: Pace,
    ) -> Result<Latencies, BenchError> {
        let topic = name.replace([' ', ','], "-");
        let consumer = Consumer::open(&broker.url, &broker.topic(&topic)).await?;
        let producer = Producer::open(&sending(broker, &topic, 1, usize::MAX)).await?;
        let began = Instant::now();
        let count = pace.within(self.each);
        let taking = tokio::spawn(consumer.take(u64::from(count), began));
        producer.paced(pace, self.each).await?;
        let came = taking.await;
        let came = came.map_err(|error| BenchError::Refused(error.to_string()))??;
        let mut latencies = Latencies::default();
        for (number, came) in (0u32..).zip(came) {
            latencies.add(came.saturating_sub(pace.due(number)));
        }
        Ok(latencies)
    }
}
