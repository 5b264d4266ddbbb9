//! Collects passed, failed and skipped steps.

use serde_json::json;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

/// The results of a run, in order.
#[derive(Default)]
pub struct Report {
    passed: usize,
    failed: Vec<String>,
    skipped: Vec<String>,
    /// In seconds.
    times: Vec<(String, f64)>,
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
        let seconds = started.elapsed().as_secs_f64();
        println!("({name}: {seconds:.1} s)");
        self.times.push((name.to_owned(), seconds));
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

    /// Runs `work` on each item at the same time.
    pub fn in_parallel<T: Send>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(T, &mut Report) + Sync,
    ) {
        let run = &|item| {
            let mut report = Report::default();
            work(item, &mut report);
            report
        };
        std::thread::scope(|scope| {
            let threads = items.into_iter().map(|item| scope.spawn(move || run(item)));
            for thread in Vec::from_iter(threads) {
                match thread.join() {
                    Ok(report) => self.merge(report),
                    Err(_) => self.fail("a thread of the tests", "it panicked"),
                }
            }
        });
    }

    /// Whether nothing has been recorded.
    pub fn is_empty(&self) -> bool {
        self.passed + self.failed.len() + self.skipped.len() == 0
    }

    /// Writes the results for another process.
    pub fn save(&self, file: &Path) -> std::io::Result<()> {
        let fields = json!([self.passed, self.failed, self.skipped, self.times]);
        std::fs::write(file, fields.to_string())
    }

    /// Reads what [`Report::save`] has written.
    pub fn load(file: &Path) -> anyhow::Result<Report> {
        let (passed, failed, skipped, times) = serde_json::from_slice(&std::fs::read(file)?)?;
        Ok(Report {
            passed,
            failed,
            skipped,
            times,
        })
    }

    /// Prints the summary and returns the exit code.
    pub fn finish(self) -> ExitCode {
        println!("\n== times");
        for (name, seconds) in &self.times {
            println!("{seconds:>8.1} s  {name}");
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
