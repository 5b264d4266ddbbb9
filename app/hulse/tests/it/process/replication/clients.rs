//! Producers and consumers of numbered messages, `ORIGIN:NUMBER`.

use super::regions::{Region, TIMEOUT, wait_until};
use hulse_client::{Client, Consumer, Message, Producer, SubscriptionType};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Runtime;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(1).enable_all().build().unwrap()
});

/// Runs a client call, which must succeed.
#[track_caller]
pub fn finish<T>(call: impl Future<Output = hulse_client::Result<T>>) -> T {
    let result = RUNTIME.block_on(async { tokio::time::timeout(TIMEOUT, call).await });
    result.expect("a client call timed out").unwrap()
}

pub fn connect(region: &Region) -> Client {
    let client = Client::builder(format!("pulsar://{}", region.binary));
    finish(client.operation_timeout(TIMEOUT).connect())
}

/// A producer that does not batch, so that a backlog in entries counts its messages.
pub fn producer(region: &Region, topic: &str) -> Producer {
    finish(connect(region).producer(topic).batching(None).create())
}

/// Publishes messages and waits for their receipts.
pub fn publish(producer: &Producer, origin: usize, numbers: std::ops::Range<u64>) {
    finish(async {
        let mut receipts = Vec::new();
        for number in numbers {
            let message = producer.message(format!("{origin}:{number}").into_bytes());
            receipts.push(message.enqueue().await?);
        }
        for receipt in receipts {
            receipt.await?;
        }
        Ok(())
    });
}

/// A Shared consumer. A new subscription starts at the latest message.
pub fn subscribe(region: &Region, topic: &str, name: &str, is_replicated: bool) -> Consumer {
    let consumer = connect(region).consumer(name).topic(topic);
    let consumer = consumer.subscription_type(SubscriptionType::Shared);
    finish(
        consumer
            .replicate_subscription_state(is_replicated)
            .subscribe(),
    )
}

/// The origin and number of a message.
pub fn parse(message: &Message) -> (usize, u64) {
    let text = std::str::from_utf8(message.payload()).unwrap();
    let (origin, number) = text.split_once(':').unwrap();
    (origin.parse().unwrap(), number.parse().unwrap())
}

/// Publishes small batches until it is stopped.
pub struct LiveProducer {
    next: Arc<AtomicU64>,
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl LiveProducer {
    pub fn start(region: &Region, topic: &str, origin: usize, first: u64) -> LiveProducer {
        // The name is the same in every Hulse, as that of an application is. After a crash, Apache
        // Pulsar would take a replicated producer's sequence ids for those of its own.
        let name = if region.is_apache() { "apache" } else { "live" };
        let producer = connect(region).producer(topic).name(name);
        let producer = finish(producer.send_timeout(None).create());
        let next = Arc::new(AtomicU64::new(first));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let shared = (Arc::clone(&next), Arc::clone(&is_stopped));
        let thread = std::thread::spawn(move || {
            let (next, is_stopped) = shared;
            // The test's half is dropped if it fails.
            while !is_stopped.load(Ordering::SeqCst) && Arc::strong_count(&is_stopped) > 1 {
                let first = next.load(Ordering::SeqCst);
                publish(&producer, origin, first..first + 3);
                next.store(first + 3, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(5));
            }
            finish(producer.close());
        });
        LiveProducer {
            next,
            is_stopped,
            thread,
        }
    }

    /// All messages before this number are confirmed.
    pub fn confirmed(&self) -> u64 {
        self.next.load(Ordering::SeqCst)
    }

    /// Waits until some more messages are confirmed.
    pub fn wait_for_progress(&self) {
        let target = self.confirmed() + 15;
        wait_until("a producer gets receipts", || self.confirmed() >= target);
    }

    /// Returns the number after that of the last message.
    pub fn stop(self) -> u64 {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
        self.next.load(Ordering::SeqCst)
    }
}

/// The origin of the message that `read_to_end` publishes.
const END: usize = usize::MAX;

/// Reads what a subscription has not acknowledged, and returns the numbers by origin. Call it once
/// for each region, when all messages have arrived.
pub fn read_to_end(region: &Region, topic: &str, name: &str, origins: usize) -> Vec<Vec<u64>> {
    let consumer = subscribe(region, topic, name, false);
    let own = u64::from(uuid::Uuid::new_v4().as_fields().0);
    publish(&producer(region, topic), END, own..own + 1);
    let mut numbers = vec![Vec::new(); origins];
    loop {
        match parse(&finish(consumer.receive())) {
            (END, number) if number == own => break,
            (END, _) => {}
            (origin, number) => numbers[origin].push(number),
        }
    }
    finish(consumer.close());
    numbers
}
