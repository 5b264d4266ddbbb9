//! Consumers of 54 partitions start against a backlog of twice their memory limit.
//!
//! The application holds a tenth of the limit and handles only 100 messages a second until its queues
//! are full. 1,000 prefetched messages for each partition are 1.65 times the limit.

use super::Options;
use super::memory_limit::MemoryLimit;
use super::plot::{self, Series};
use crate::support::admin::{call_v2, create_topic};
use crate::support::programs::{self, CommandLine};
use crate::support::pulsar::Endpoints;
use anyhow::{Result, anyhow, ensure};
use std::time::{Duration, Instant};
use xtask::workspace::Workspace;

const TOPICS: [(&str, u64); 4] = [
    ("storm-a", 6),
    ("storm-b", 12),
    ("storm-c", 12),
    ("storm-d", 24),
];
const MESSAGES_PER_PARTITION: u64 = 1200;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Long enough for the queues to fill on a busy machine.
const SLOW_START_MAX: Duration = Duration::from_secs(90);

/// The fraction of the limit that the staged consumer must stay below.
const PEAK_MAX: f64 = 0.80;

struct Storm<'a> {
    workspace: &'a Workspace,
    broker: &'a Endpoints,
    limit: u64,
    may_use_cgroup: bool,
}

/// Runs the consumers one after the other.
pub fn run(workspace: &Workspace, broker: &Endpoints, options: &Options) -> Result<()> {
    // The long run has the default interval between batches.
    let (limit, interval_millis): (u64, u64) = match options.long {
        true => (2 << 30, 2000),
        false => (256 << 20, 200),
    };
    let hulse_client = programs::hulse_client(workspace)?;
    let mut producer = hulse_client.start(workspace, broker)?;
    let (mut topics, mut count, size) = (Vec::new(), 0, limit >> 15);
    for (name, partitions) in TOPICS {
        let topic = create_topic(broker, name, partitions, &["all", "crate", "staged"])?;
        let messages = partitions * MESSAGES_PER_PARTITION;
        producer.request(&format!("fill {topic} {count} {messages} {size}"))?;
        topics.push(topic);
        count += messages;
    }
    let slow_millis = SLOW_START_MAX.as_millis();
    let arguments = format!("{} {count} {} {slow_millis}", topics.join(","), limit / 10);
    let storm = Storm {
        workspace,
        broker,
        limit,
        may_use_cgroup: !options.rlimit,
    };
    let mechanism = MemoryLimit::new(limit, storm.may_use_cgroup).mechanism();
    let title = format!(
        "54 partitions, {count} messages of {} KiB, a limit of {} MiB by {mechanism}",
        size >> 10,
        limit >> 20
    );
    println!("{title}");
    let all = format!("storm all {arguments}");
    let all = storm.consume("hulse-client, all at once", &hulse_client, &all)?;
    let mut other = None;
    if options.long || options.write {
        let program = programs::pulsar_crate(workspace, false)?;
        let command = format!("storm crate {arguments}");
        other = Some(storm.consume("pulsar crate", &program, &command)?);
    }
    let staged = format!("storm staged {arguments} {interval_millis}");
    let staged = storm.consume("hulse-client, staged", &hulse_client, &staged)?;
    ensure!(all.was_killed, "subscribing to all at once survived");
    ensure!(!staged.was_killed, "the staged consumer ran out of memory");
    ensure!(staged.peak < PEAK_MAX, "the staged consumer used too much");
    for (name, _) in TOPICS {
        let path = format!("persistent/public/default/{name}/partitioned-stats");
        let backlog = &call_v2(broker, "GET", &path, "")?["subscriptions"]["staged"]["msgBacklog"];
        ensure!(backlog == 0, "{name} still has a backlog of {backlog}");
    }
    if let Some(other) = other.filter(|_| options.write) {
        let file = workspace.root.join("docs/use/client-boot-storm.svg");
        std::fs::write(file, plot::svg(&title, PEAK_MAX, &[all, other, staged]))?;
    }
    Ok(())
}

impl Storm<'_> {
    /// Runs a consumer until it has handled every message or the limit ends it.
    fn consume(&self, name: &'static str, program: &CommandLine, command: &str) -> Result<Series> {
        // If the program's pages were charged to the limit, the kernel would evict and reload them
        // for minutes before it kills.
        std::fs::read(&program.0[0])?;
        let limit = MemoryLimit::new(self.limit, self.may_use_cgroup);
        let mut consumer = limit.apply(program).start(self.workspace, self.broker)?;
        let (pid, started, mut samples) = (consumer.pid(), Instant::now(), Vec::new());
        let fraction = |bytes: u64| bytes as f64 / self.limit as f64;
        let answer = std::thread::scope(|scope| {
            let request = scope.spawn(|| consumer.request(command));
            while !request.is_finished() {
                if let Some(usage) = limit.usage(pid) {
                    samples.push((started.elapsed().as_secs_f64(), fraction(usage)));
                }
                std::thread::sleep(SAMPLE_INTERVAL);
            }
            request.join().map_err(|_| anyhow!("the request panicked"))
        })?;
        let seconds = started.elapsed().as_secs_f64();
        let status = consumer.finish()?;
        let sampled = samples.iter().map(|(_, used)| *used);
        let peak = sampled.fold(fraction(limit.peak().unwrap_or(0)), f64::max);
        let was_killed = limit.has_ended(status);
        let outcome = match was_killed {
            true => "out of memory".to_owned(),
            false => format!("every message handled, {} duplicates,", answer?),
        };
        let percent = 100.0 * peak;
        println!("{name}: {outcome} after {seconds:.1} s; peak {percent:.0}% of the limit");
        if was_killed {
            // The last samples show the process being torn down.
            while samples.last().is_some_and(|(_, used)| *used < 0.9 * peak) {
                samples.pop();
            }
            samples.push((samples.last().map_or(seconds, |(at, _)| *at), peak));
        }
        Ok(Series {
            name,
            samples,
            peak,
            was_killed,
        })
    }
}
