//! Collects passed, failed and skipped steps.

use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The results of a run, in order.
#[derive(Default)]
pub struct Report {
    passed: usize,
    failed: Vec<String>,
    skipped: Vec<String>,
    times: Vec<(String, Duration)>,
}

impl Report {
    /// Runs a named step and records its duration and result.
    pub fn step(&mut self, name: &str, work: impl FnOnce() -> anyhow::Result<()>) {
        println!("\n== {name}");
        let started = Instant::now();
        let result = work();
        self.record_time(name, started);
        match result {
            Ok(()) => self.pass(name),
            Err(error) => self.fail(name, &format!("{error:#}")),
        }
    }

    /// Prints the duration of a stage and keeps it for the summary.
    pub fn record_time(&mut self, name: &str, started: Instant) {
        let time = started.elapsed();
        println!("({name}: {:.1} s)", time.as_secs_f64());
        self.times.push((name.to_owned(), time));
    }

    /// Records a success.
    pub fn pass(&mut self, name: &str) {
        println!("ok {name}");
        self.passed += 1;
    }

    /// Records a failure.
    pub fn fail(&mut self, name: &str, reason: &str) {
        println!("FAILED {name}: {reason}");
        self.failed.push(format!("{name}: {reason}"));
    }

    /// Records a skip, which is a failure on CI.
    pub fn skip(&mut self, name: &str, reason: &str) {
        if std::env::var("CI").as_deref() == Ok("true") {
            return self.fail(name, &format!("skipped, which CI does not allow: {reason}"));
        }
        println!("SKIPPED {name}: {reason}");
        self.skipped.push(format!("{name}: {reason}"));
    }

    /// Records a client's `ok NAME`, `gap NAME: reason` and `FAILED NAME: reason` lines. A gap is a
    /// client limitation and is not counted.
    pub fn add_client_output(&mut self, client: &str, output: &str) {
        for line in output.lines() {
            if let Some(name) = line.strip_prefix("ok ") {
                self.passed += 1;
                println!("ok {client} {name}");
            } else if let Some(rest) = line.strip_prefix("gap ") {
                println!("gap {client} {rest}");
            } else if let Some(rest) = line.strip_prefix("FAILED ") {
                println!("FAILED {client} {rest}");
                self.failed.push(format!("{client} {rest}"));
            }
        }
    }

    /// Adds the results of steps that ran on another thread.
    pub fn merge(&mut self, other: Report) {
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.skipped.extend(other.skipped);
        self.times.extend(other.times);
    }

    /// Prints the summary and returns the exit code.
    pub fn finish(self) -> ExitCode {
        println!("\n== times");
        for (name, time) in &self.times {
            println!("{:>8.1} s  {name}", time.as_secs_f64());
        }
        for skipped in &self.skipped {
            println!("skipped: {skipped}");
        }
        for failed in &self.failed {
            println!("failed: {failed}");
        }
        println!(
            "\n{} passed, {} failed, {} skipped",
            self.passed,
            self.failed.len(),
            self.skipped.len()
        );
        if self.failed.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        }
    }
}
