//! The city's life, over many seeds.

use super::met::{SEEDS_TO_MEET_ALL, not_met};
use super::progress::Progress;
use super::story::{Outcome, Story, tell, tell_as};
use super::threads::on_all_threads;
use crate::counts::Counts;
use crate::transcript::Telling;
use std::path::PathBuf;
use std::time::Instant;

/// Every so many seeds, one is lived again, twice, with its transcript.
const TWICE_EVERY: u64 = 200;

/// Seeds between two lines of progress.
const SEEDS_PER_LINE: u64 = 200;

/// Which seeds, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The first.
    pub from: u64,
    /// How many.
    pub seeds: u64,
    /// Threads.
    pub threads: usize,
    /// Where it is written down how far it came; a run goes on from there.
    pub state: Option<PathBuf>,
}

/// Lives these seeds. Says whether every promise was kept and everything met that has to be.
#[must_use]
pub fn run(range: &Range) -> bool {
    match go_on(range) {
        Ok(kept) => kept,
        Err(why) => {
            println!("{why}");
            false
        }
    }
}

fn go_on(range: &Range) -> Result<bool, String> {
    let began = Instant::now();
    let end = range.from + range.seeds;
    let known = range.state.as_deref().map(Progress::load).transpose()?;
    let mut progress = known.flatten().unwrap_or_else(|| Progress {
        next: range.from,
        sum: Counts::default(),
    });
    let first = progress.next;
    let mut trouble = None;
    let kept = on_all_threads(first..end, range.threads, live, |outcome| {
        progress.sum.add_all(&outcome.counts);
        if !is_kept(&outcome) {
            return false;
        }
        progress.next = outcome.seed + 1;
        if progress.next.is_multiple_of(SEEDS_PER_LINE) || progress.next == end {
            let seconds = began.elapsed().as_secs_f64();
            println!("up to seed {} in {seconds:.0} s", outcome.seed);
            let saved = range.state.as_deref().map(|path| progress.save(path));
            trouble = saved.transpose().err();
        }
        trouble.is_none()
    });
    if let Some(trouble) = trouble {
        return Err(trouble);
    }
    println!("\nin all");
    for (name, count) in progress.sum.iter() {
        println!("{count:>10}  {name}");
    }
    let lived = progress.next - first;
    println!(
        "{lived} seeds in {:.1} s{}; go on with --from {}",
        began.elapsed().as_secs_f64(),
        processor_time(lived),
        progress.next
    );
    if !kept {
        return Ok(false);
    }
    println!("every promise kept");
    let not_met = not_met(&progress.sum);
    if !not_met.is_empty() {
        println!("not met: {}", not_met.join(", "));
    }
    Ok(not_met.is_empty() || range.seeds < SEEDS_TO_MEET_ALL)
}

/// Lives one seed.
#[must_use]
pub fn run_one(seed: u64, trace: bool) -> bool {
    let sink = trace.then(|| Box::new(|line: &str| println!("{line}")) as _);
    let outcome = tell(seed, None, &Story::Life, sink);
    for (name, count) in outcome.counts.iter() {
        println!("{count:>10}  {name}");
    }
    is_kept(&outcome)
}

fn live(seed: u64) -> Outcome {
    let mut outcome = tell(seed, None, &Story::Life, None);
    if !seed.is_multiple_of(TWICE_EVERY) || outcome.failure.is_some() {
        return outcome;
    }
    let again = || tell_as(seed, None, &Story::Life, Telling::Sum);
    let (first, second) = (again(), again());
    if (first.sum, first.lines) == (second.sum, second.lines) && first.counts == outcome.counts {
        outcome.counts.add("seeds lived twice with the same bytes");
        return outcome;
    }
    println!(
        "seed {seed} lived twice gave two different transcripts: compare two `city run --seed {seed} --trace`"
    );
    outcome.differs = true;
    outcome
}

fn is_kept(outcome: &Outcome) -> bool {
    match outcome.report(&format!("city run --seed {} --trace", outcome.seed)) {
        None => !outcome.differs,
        Some(report) => {
            println!("{report}");
            false
        }
    }
}

/// For people: what a seed took of the processors, where the system says it.
fn processor_time(seeds: u64) -> String {
    /// `USER_HZ`, which Linux never changes.
    const TICKS_PER_SECOND: u64 = 100;
    let ticks = std::fs::read_to_string("/proc/self/stat").ok();
    let ticks = ticks.and_then(|text| {
        let fields = text.rsplit_once(')')?.1.split_whitespace();
        let mut used = fields.skip(11).take(2).map(str::parse::<u64>);
        Some(used.next()?.ok()? + used.next()?.ok()?)
    });
    ticks.map_or_else(String::new, |ticks| {
        let each = ticks * 1000 / TICKS_PER_SECOND / seeds.max(1);
        format!(", {each} ms of processor time each")
    })
}
