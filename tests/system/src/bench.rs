//! `cargo xtask bench`. [`runner`] has the rounds and the table, [`monitor`] the CPU time and memory,
//! and [`syncs`] the check that both sides of a comparison sync.

mod bare_relay;
mod bookie;
mod chunks;
mod client;
mod cluster;
mod compaction;
mod console;
mod ephemeral;
mod kafka;
mod lens;
mod machines;
pub mod monitor;
mod nats;
mod offload;
mod pulsar;
mod replication;
mod runner;
mod scale;
mod suspend;
mod syncs;
mod takeover;
mod topics;
mod transactions;
mod websocket;

use anyhow::Result;
use xtask::report::Report;
use xtask::workspace::Workspace;

/// A benchmark with its options. [`xtask::cli::names`] has the summaries.
#[derive(clap::Parser)]
#[command(bin_name = "cargo xtask bench", no_binary_name = true)]
pub enum Benchmark {
    Bookie(bookie::Options),
    Chunks(chunks::Options),
    Client(client::Options),
    Cluster(cluster::Options),
    Compaction(compaction::Options),
    Console(console::Options),
    Ephemeral(ephemeral::Options),
    Kafka(kafka::Options),
    Lens(lens::Options),
    Machines(machines::Options),
    Nats(nats::Options),
    Offload(offload::Options),
    Pulsar(pulsar::Options),
    Replication(replication::Options),
    Scale(scale::Options),
    Takeover(takeover::Options),
    Topics(topics::Options),
    Transactions(transactions::Options),
    Websocket(websocket::Options),
}

/// Measures and prints the results.
pub fn run(workspace: &Workspace, benchmark: &Benchmark, report: &mut Report) -> Result<()> {
    match benchmark {
        Benchmark::Bookie(options) => bookie::measure(workspace, options, report),
        Benchmark::Chunks(options) => chunks::measure(workspace, options),
        Benchmark::Client(options) => client::measure(workspace, options),
        Benchmark::Cluster(options) => cluster::measure(workspace, options, report),
        Benchmark::Compaction(options) => compaction::measure(workspace, options, report),
        Benchmark::Console(options) => console::measure(workspace, options),
        Benchmark::Ephemeral(options) => ephemeral::measure(workspace, options),
        Benchmark::Kafka(options) => kafka::measure(workspace, options),
        Benchmark::Lens(options) => lens::measure(workspace, options),
        Benchmark::Machines(options) => machines::measure(workspace, options),
        Benchmark::Nats(options) => nats::measure(workspace, options),
        Benchmark::Offload(options) => offload::measure(workspace, options),
        Benchmark::Pulsar(options) => pulsar::measure(workspace, options, report),
        Benchmark::Replication(options) => replication::measure(workspace, options, report),
        Benchmark::Scale(options) => scale::measure(workspace, options),
        Benchmark::Takeover(options) => takeover::measure(workspace, options),
        Benchmark::Topics(options) => topics::measure(workspace, options, report),
        Benchmark::Transactions(options) => transactions::measure(workspace, options, report),
        Benchmark::Websocket(options) => websocket::measure(workspace, options),
    }
}
