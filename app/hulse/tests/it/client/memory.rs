//! The real memory of a process whose consumer has a budget. Each test runs in a process of its own.

use crate::client::support::*;
use hulse_client::{
    Compression, ConsumerBuilder, CoverageState, DeadLetter, Memory, Staging, SubscriptionType,
};
use std::process::Command;
use std::time::Duration;

pub const MIB: usize = 1024 * 1024;

const LIMIT: usize = 128 * MIB;

/// Tells a process which case of the test it is to run.
const CASE: &str = "HULSE_TEST_CASE";

/// Runs each case of the calling test in a new process.
pub fn isolated(cases: impl IntoIterator<Item = u64>, test: impl AsyncFnOnce(&Fixture, u64)) {
    isolated_with(&[], cases, test);
}

/// Like `isolated`, with settings for the broker.
pub fn isolated_with(
    settings: &[&str],
    cases: impl IntoIterator<Item = u64>,
    test: impl AsyncFnOnce(&Fixture, u64),
) {
    if let Ok(case) = std::env::var(CASE) {
        return run_with(settings, async |it| test(it, case.parse().unwrap()).await);
    }
    let thread = std::thread::current();
    let has_failed = |case: &u64| {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", thread.name().unwrap(), "--nocapture"]);
        let output = command.env(CASE, case.to_string()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        print!("{CASE}={case}: {text}");
        !String::from_utf8_lossy(&output.stdout).contains("1 passed")
    };
    let failed = Vec::from_iter(cases.into_iter().filter(has_failed));
    assert!(failed.is_empty(), "failed with {CASE} in {failed:?}");
}

/// A line of /proc/self/status, in bytes.
fn status(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let number = line.unwrap().split_whitespace().next();
    1024 * number.unwrap().parse::<usize>().unwrap()
}

/// The highest resident memory so far, without the program file's.
pub fn peak() -> usize {
    status("VmHWM:") - status("RssFile:")
}

/// Case 0 has staging, and case 1 a fixed budget.
fn limited(consumer: ConsumerBuilder, case: u64) -> ConsumerBuilder {
    let staging = Staging::new(Memory::limit(LIMIT as u64)).batch(64);
    match case {
        0 => consumer.staging(staging.interval(SOON)),
        _ => consumer.prefetch_bytes(16 * MIB),
    }
}

fn assert_within_limit() {
    eprintln!(
        "peak {} MiB, {} with the program",
        peak() / MIB,
        status("VmHWM:") / MIB
    );
    assert!(status("VmHWM:") < LIMIT);
}

#[test]
fn compressed_batches_that_all_become_dead_letters_stay_within_the_limit() {
    isolated(0..2, async |it, case| {
        it.partition("t", 4);
        let batching = hulse_client::Batching::new()
            .max_bytes(2 * MIB)
            .max_delay(NEVER);
        let producer = it.producer("t").batching(Some(batching));
        publish_padded(producer.compression(Compression::Zstd), 0..1000, |_| {
            MIB / 5
        })
        .await;
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer
            .dead_letter(DeadLetter::after(0))
            .nack_backoff(SOON, SOON);
        let consumer = limited(consumer, case).subscribe().await.unwrap();
        for _ in 0..1000 {
            consumer.nack(&consumer.receive().await.unwrap());
        }
        tokio::select! {
            message = consumer.receive() => panic!("{message:?}"),
            () = eventually(|| it.total_backlog("t") == 0) => assert_within_limit(),
        }
    });
}

#[test]
fn a_backlog_whose_messages_grow_stays_within_the_limit() {
    isolated(0..2, async |it, case| {
        it.partition("t", 4);
        let size = |number| if number < 8000 { 200 } else { 128 * 1024 };
        publish_padded(it.producer("t").batching(None), 0..9600, size).await;
        let kind = [SubscriptionType::Shared, SubscriptionType::Exclusive][case as usize];
        let consumer = limited(it.consumer("t").subscription_type(kind), case);
        let consumer = consumer.subscribe().await.unwrap();
        let mut numbers = consume(&consumer, 7900).await;
        // The application is busy while the broker uses up the permits.
        eventually(|| {
            let mut stats = (0..4).map(|index| it.subscription(&format!("t-partition-{index}")));
            stats.all(|it| {
                it["msgOutCounter"].as_u64() >= Some(2400)
                    || it["consumers"][0]["availablePermits"].as_i64() <= Some(0)
            })
        })
        .await;
        consumer.flush().await.unwrap();
        numbers.extend(consume(&consumer, 1700).await);
        assert_eq!(sorted(numbers), all(0..9600));
        assert_within_limit();
    });
}

#[test]
fn chunked_messages_on_many_partitions_stay_within_the_limit() {
    isolated(0..2, async |it, case| {
        it.partition("t", 48);
        let producer = it.producer("t").batching(None).max_chunk_bytes(MIB);
        publish_padded(producer, 0..48, |_| 4 * MIB).await;
        let consumer = limited(it.consumer("t"), case).subscribe().await.unwrap();
        assert_eq!(sorted(consume(&consumer, 48).await), all(0..48));
        assert_within_limit();
    });
}

#[test]
fn memory_that_the_prefetch_has_freed_is_no_pressure() {
    isolated([0], async |it, _| {
        it.partition("t", 18);
        publish_padded(it.producer("t").batching(None), 0..12_000, |_| 12_000).await;
        let staging = Staging::new(Memory::limit(LIMIT as u64)).batch(18);
        let staging = staging.interval(SOON).cooldown(Duration::from_secs(1));
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.staging(staging).subscribe().await.unwrap();
        let coverage = || consumer.coverage().unwrap();
        let mut count = 12_000;
        while coverage().memory.used < LIMIT as u64 * 60 / 100 {
            count -= consume(&consumer, 20).await.len();
            tokio::time::sleep(SOON).await;
        }
        // This takes the memory above the high-water mark of 75%. It stays below the critical mark of 90%
        // even if the prefetch fills its 67.5% before the consumer's next measurement.
        let application = vec![1_u8; LIMIT * 20 / 100];
        eventually(|| coverage().memory.used > LIMIT as u64 * 7 / 10).await;
        consume_together(std::slice::from_ref(&consumer), count, Duration::ZERO).await;
        eventually(|| (coverage().state, coverage().active) == (CoverageState::Full, 18)).await;
        assert_within_limit();
        std::hint::black_box(application);
    });
}
