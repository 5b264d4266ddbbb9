//! Replays fixed traffic through sessions and a shard, without threads, sockets, a disk or a clock. So it
//! takes the same instructions on every run, and callgrind can count them.
//!
//! `hulse-replay LOAD STEP` runs that step inside [`meter::counted`], and prints the numbers of its messages
//! and allocations. Without arguments, it prints the names of the loads and of the steps.

mod broker;
mod clients;
mod load;
mod meter;
mod stores;

use broker::Broker;
use clients::Clients;
use load::{LOADS, Load, MESSAGES_PER_ROUND};
use meter::{Meter, STEPS, Step};
use std::process::ExitCode;
use std::time::Duration;

/// These fill the caches and let the buffers grow.
const WARM_UP_ROUNDS: u64 = 2;

/// They last a second, in which the cursor is saved once.
const COUNTED_ROUNDS: u64 = 10;

/// The time for which the Java client groups its acks.
const ROUND_DURATION: Duration = Duration::from_millis(100);

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if arguments.is_empty() {
        println!("{}", LOADS.map(|load| load.name).join(" "));
        println!("{}", STEPS.map(|(name, _)| name).join(" "));
        return ExitCode::SUCCESS;
    }
    let Some((load, step)) = parse(&arguments) else {
        eprintln!(
            "usage: hulse-replay LOAD STEP. Without arguments, it lists the loads and the steps."
        );
        return ExitCode::from(2);
    };
    replay(load, step);
    println!(
        "{} {}",
        COUNTED_ROUNDS * MESSAGES_PER_ROUND,
        meter::allocations()
    );
    ExitCode::SUCCESS
}

fn parse(arguments: &[String]) -> Option<(Load, Step)> {
    let [load_name, step_name] = arguments else {
        return None;
    };
    let load = LOADS.into_iter().find(|load| load.name == load_name)?;
    let (_, step) = STEPS.into_iter().find(|(name, _)| name == step_name)?;
    Some((load, step))
}

fn replay(load: Load, step: Step) {
    let mut broker = Broker::new(load.connections());
    let mut clients = Clients::new(load);
    clients.open(&mut broker);
    for round in 1..=WARM_UP_ROUNDS + COUNTED_ROUNDS {
        let meter = Meter((round > WARM_UP_ROUNDS).then_some(step));
        clients.publish(&mut broker);
        broker.serve(meter, meter::PUBLISHING);
        // The permits that come with the acks can bring further messages.
        while clients.acknowledge(&mut broker) {
            broker.serve(meter, meter::ACKNOWLEDGING);
        }
        broker.advance(ROUND_DURATION, meter);
        clients.assert_round_is_complete();
    }
    assert_eq!(broker.leftover_state(), None);
}
