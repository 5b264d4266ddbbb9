use super::*;
use clap::Subcommand;
use xtask::cli::names::{BENCHMARKS, STAGES};

/// Every released verb with all its flags, except `sim`, whose flags the simulator parses and tests.
const RELEASED: &str = "\
    authorization --write --reference u w
    beside --rounds 1 --messages 1 --secure --perf-only --unbatched --hulse h
    bookie-bench --rounds 1 --seconds 1 --rates 1,2 --entry-bytes 1 --hulse h
    check
    check-client --only java,go --long --write --hulse h
    client-bench --millis 1 --hulse h
    client-test --only java,model --long --seeds 1 --rlimit --write --hulse h --reference u w
    cluster --metadata etcd --brokers 1 --bookies 1 --bookie-kind mixed --set a=b --hulse h
    cluster-bench --rounds 1 --whole-cluster --messages 1 --hulse h
    cluster-bench --seconds 1 --restarts 1 --session-timeout-ms 1
    cluster-test --metadata etcd --bookie-kind hulse --only console,faults --rounds 1 --seed 1
    cluster-test --all-clients --hulse h
    compaction-bench --messages 1 --keys 1 --batch 1 --memory-keys 1,2 --reference u w --hulse h
    console-bench --hulse h --baseline b --topics 1
    console-test --hulse=h --screenshots d
    cuts --count 1
    deploy-test --hulse h
    dist --hulse h
    dist --hulse h --test
    etcd-test
    guests --only java --only go
    guests --write
    kills --count 1 --seed 1
    lens-bench --through proxy,record --seconds 1 --megabytes 1 --hulse h
    lens-test --reference u w --hulse h
    lessons 1 2 --hulse h
    mutants a b --write
    nats-bench --millis 1 --rounds 1 --hulse h --driver d
    nats-test --long --clients java,go --hulse h
    offload-bench --megabytes 4 --rounds 1 --hulse h
    offload-test --cluster --hulse h
    oracle --write --hulse h
    oracle --reference u w --schema-pairs 1
    oracle --short
    readme README.md --hulse h
    record java seek shared --hulse h
    recovery-test --only hulse,operators --name n --hulse h
    replication-bench --only cpu,edge --messages 1 --window-kib 1,2 --edge-mib 1 --hulse h
    replication-test --long --reference u w
    security-test --only rust,cluster --hulse h --rust-oauth2
    status
    strace
    test
    test --long
    upgrade-test --released r --hulse h";

fn parse(line: &str) -> Result<()> {
    let arguments = Arguments::of(line.split_whitespace().map(str::to_owned))?;
    match &arguments.task {
        Task::Test { words } => {
            let selection = Selection::new(words, &arguments)?;
            for name in &selection.stages {
                match stages::Stage::has_subcommand(name) {
                    true => _ = selection.parse::<stages::Stage>(name)?,
                    false => _ = selection.parse::<xtask::stages::Stage>(name)?,
                }
            }
        }
        Task::Bench { words } => _ = bench::Benchmark::try_parse_from(words)?,
        Task::Cluster { options } => _ = local_cluster::Options::try_parse_from(options)?,
        _ => {}
    }
    Ok(())
}

#[test]
fn released_command_lines_stay_valid() {
    for line in RELEASED.lines() {
        parse(line).expect(line);
        parse(&format!("{line} --test-build")).expect(line);
        parse(&format!("--test-build {line}")).expect(line);
        parse(&format!("{line} --unknown")).expect_err(line);
    }
}

#[test]
fn every_listed_stage_runs_once() {
    let scheduled = stages::SCHEDULE.concat().concat();
    for (name, _) in STAGES {
        let in_xtask = usize::from(xtask::stages::Stage::has_subcommand(name));
        assert_eq!(
            in_xtask + scheduled.iter().filter(|it| **it == name).count(),
            1,
            "{name}"
        );
    }
}

#[test]
fn every_listed_benchmark_exists() {
    for (name, _) in BENCHMARKS {
        parse(&format!("bench {name}")).expect(name);
    }
}
