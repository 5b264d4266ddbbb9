//! The parts of `cargo xtask test recovery` in which an operator moves bookies or restores backups,
//! or a disk rots. Ledgers have Pulsar's default of two copies.

use super::Cluster;
use crate::support::{admin, disks, eventually};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;
use std::time::Duration;
use xtask::prepare;
use xtask::run::{run_captured, run_checked};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
const NAMESPACE: &str = "public/operated";
const PENDING: &str = "hulse cluster accept-restore";

const BROKER_SETTINGS: [&str; 3] = [
    "metadataStoreSessionTimeoutMillis=4000",
    "brokerDeleteInactiveTopicsEnabled=false",
    "loadBalancerEnabled=false",
];

/// Whose programs run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mix {
    Hulse,
    ApacheBroker,
    ApacheBookies,
}

/// Two bookies return at each other's address, while the other copy of a ledger is down.
pub(super) fn moved_bookies(cluster: &mut Cluster, mix: Mix) -> Result<()> {
    for id in ["a", "b"] {
        add_bookie(cluster, mix, &[&format!("bookieId={id}")])?;
    }
    start_broker(cluster, mix, &["moved"])?;
    produce(cluster, "moved", 0..100)?;
    add_bookie(cluster, mix, &["bookieId=c"])?;
    broker(cluster)?.kill()?;
    cluster.bookies.iter_mut().try_for_each(|it| it.kill())?;
    for (bookie, place) in [(2, 0), (0, 2)] {
        let port = cluster.bookies[place].address().rsplit(':').next();
        let setting = format!("bookiePort={}", port.context("no port")?);
        cluster.bookies[bookie].set(&setting);
        cluster.bookies[bookie].spawn_again()?;
    }
    broker(cluster)?.restart()?;
    // The new owner fails to recover the ledger, or else finds all of it.
    let mut attempt = client(cluster, "consume", "moved")?;
    attempt.args(["-s", "early", "-p", "earliest", "-n1"]);
    let _ = run_captured(&mut attempt, Duration::from_secs(5));
    cluster.bookies[1].restart()?;
    expect(cluster, "moved", 0..100)
}

/// One copy is rolled back, and the other does not answer when the owner fails over.
pub(super) fn restored_bookie(cluster: &mut Cluster, mix: Mix) -> Result<()> {
    (0..2).try_for_each(|_| add_bookie(cluster, mix, &[]))?;
    start_broker(cluster, mix, &["rolled-back"])?;
    produce(cluster, "rolled-back", 0..100)?;
    disks::back_up(&cluster.bookies[0])?;
    produce(cluster, "rolled-back", 100..200)?;
    broker(cluster)?.kill()?;
    cluster.bookies[1].pause()?;
    disks::roll_back(&mut cluster.bookies[0])?;
    cluster.bookies[0].restart()?;
    wait_for_problem(cluster, "bookieRebuilding", true)?;
    broker(cluster)?.restart()?;
    let mut attempt = client(cluster, "consume", "rolled-back")?;
    attempt.args(["-s", "early", "-p", "earliest", "-n1"]);
    let _ = run_captured(&mut attempt, Duration::from_secs(5));
    cluster.bookies[1].resume()?;
    wait_for_problem(cluster, "bookieRebuilding", false)?;
    expect(cluster, "rolled-back", 0..200)?;
    expect_intact(cluster)
}

/// Follows the manual's procedure, and then restores the store under the running cluster.
pub(super) fn restored_store(cluster: &mut Cluster, mix: Mix) -> Result<()> {
    let etcdctl = prepare::etcdctl()?;
    (0..2).try_for_each(|_| add_bookie(cluster, mix, &[]))?;
    start_broker(cluster, mix, &["payroll", "orders", "deleted"])?;
    for topic in ["orders", "deleted"] {
        produce(cluster, topic, 0..10)?;
    }
    for (round, is_stopped) in [(1, true), (2, false)] {
        for topic in ["payroll", "orders"] {
            call(cluster, "PUT", topic, "/unload")?;
        }
        let backup = cluster.metadata.back_up(&etcdctl)?;
        produce(cluster, "payroll", 0..100)?;
        if is_stopped {
            broker(cluster)?.kill()?;
            cluster.bookies.iter_mut().try_for_each(|it| it.kill())?;
        } else {
            // The backup lists this topic's ledger, which the bookies delete.
            call(cluster, "DELETE", "deleted", "?force=true")?;
            eventually(|| {
                let orphans = check(cluster, &[])?.1["orphanedOnBookies"].take();
                ensure!(orphans == json!([]), "{orphans}");
                Ok(())
            })?;
        }
        cluster.metadata.restore(&etcdctl, &backup)?;
        if is_stopped {
            cluster.run(&["begin-restore"])?;
            for bookie in &mut cluster.bookies {
                cluster.metadata.restart_bookie(bookie)?;
            }
        } else if mix == Mix::ApacheBroker {
            // It would keep what it has in memory, as it does on Apache's bookies.
            broker(cluster)?.kill()?;
        } else {
            // Apache's bookies cannot notice the restore, so a broker must, when it needs a ledger.
            eventually(|| {
                let mut send = client(cluster, "produce", "orders")?;
                let outcome = run_captured(send.arg("-mrefused"), Duration::from_secs(3));
                ensure!(
                    !outcome.is_ok_and(|it| it.success),
                    "a message was confirmed"
                );
                let health = admin::call(cluster.broker()?, "GET", "/admin/v2/brokers/health", "");
                let health = format!("{health:?}");
                ensure!(health.contains(PENDING), "{health}");
                Ok(())
            })?;
        }
        wait_for_problem(cluster, "restorePending", true)?;
        for arguments in [&["--dry-run"][..], &[]] {
            let arguments = [&["accept-restore"], arguments].concat();
            let report = eventually(|| cluster.run(&arguments))?;
            let is_named =
                |line: &str| line.contains("payroll") && line.contains("100 entries, lost");
            let is_reported = match mix {
                Mix::Hulse => report.contains("kept ledgers"),
                Mix::ApacheBroker => report.lines().any(is_named),
                Mix::ApacheBookies => true,
            };
            ensure!(is_reported, "{report}");
        }
        if !broker(cluster)?.is_running() {
            broker(cluster)?.restart()?;
        }
        wait_for_problem(cluster, "notEnoughBookies", false)?;
        eventually(|| produce(cluster, "orders", 10 * round..10 * round + 10))?;
        eventually(|| produce(cluster, "payroll", 1000 * round..1000 * round + 1))?;
    }
    produce(cluster, "deleted", 20..30)?;
    broker(cluster)?.kill()?;
    broker(cluster)?.restart()?;
    expect(cluster, "orders", 0..30)?;
    // Only Hulse's brokers and bookies together know whose the newer ledgers are.
    let newer = || 0..if mix == Mix::Hulse { 100 } else { 0 };
    expect(
        cluster,
        "payroll",
        newer().chain([1000]).chain(newer()).chain([2000]),
    )?;
    match mix {
        // The test cannot see whether both have deleted their copies. One that has can refuse the ledger.
        Mix::ApacheBookies => {
            add_bookie(cluster, mix, &[])?;
            cluster.run(&["check", "--repair"])?;
        }
        _ => expect(cluster, "deleted", 20..30)?,
    }
    expect_intact(cluster)
}

/// All copies are rolled back. The topic waits for the operator, and then goes on with what is left.
pub(super) fn restored_bookies(cluster: &mut Cluster) -> Result<()> {
    (0..2).try_for_each(|_| add_bookie(cluster, Mix::Hulse, &[]))?;
    start_broker(cluster, Mix::Hulse, &["cut"])?;
    produce(cluster, "cut", 0..10)?;
    let schemas = format!("/admin/v2/schemas/{NAMESPACE}/cut/schema");
    let add_schema = |cluster: &Cluster, field: &str| {
        let field = json!({"name": field, "type": "int", "default": 0});
        let record = json!({"type": "record", "name": "R", "fields": [field]});
        let body = json!({"type": "AVRO", "schema": record.to_string(), "properties": {}});
        admin::call(cluster.broker()?, "POST", &schemas, &body.to_string())
    };
    add_schema(cluster, "kept")?;
    cluster.bookies.iter().try_for_each(disks::back_up)?;
    add_schema(cluster, "lost")?;
    for numbers in [10..15, 15..18] {
        produce(cluster, "cut", numbers)?;
        call(cluster, "PUT", "cut", "/unload")?;
    }
    cluster.bookies.iter_mut().try_for_each(disks::roll_back)?;
    cluster.bookies.iter_mut().try_for_each(|it| it.restart())?;
    ensure!(
        cluster.run(&["accept-restore"]).is_err(),
        "nothing was suspended"
    );
    cluster.run(&["begin-restore"])?;
    let report = eventually(|| cluster.run(&["accept-restore"]))?;
    let is_reported = |count| report.contains(&format!("cut): {count} entries, lost"));
    ensure!(is_reported(5) && is_reported(3), "{report}");
    wait_for_problem(cluster, "bookieRebuilding", false)?;
    eventually(|| produce(cluster, "cut", 100..101))?;
    expect(cluster, "cut", (0..10).chain([100]))?;
    add_schema(cluster, "new")?;
    let version =
        |number| admin::call(cluster.broker()?, "GET", &format!("{schemas}/{number}"), "");
    ensure!(
        version(1).is_err(),
        "the lost version's number is used again"
    );
    for (number, field) in [(0, "kept"), (3, "new")] {
        ensure!(
            version(number)?["data"].to_string().contains(field),
            "version {number}"
        );
    }
    expect_intact(cluster)
}

/// Damage is found by a check, a read and the scrub, and repaired before the other copy is lost.
pub(super) fn bit_rot(cluster: &mut Cluster) -> Result<()> {
    add_bookie(cluster, Mix::Hulse, &[])?;
    add_bookie(cluster, Mix::Hulse, &["hulse.scrubIntervalSeconds=1"])?;
    start_broker(cluster, Mix::Hulse, &["rotten"])?;
    produce(cluster, "rotten", 0..150)?;
    let flip = |bookie: usize, number| {
        let is_found = disks::flip_bit(&cluster.bookies[bookie], &message("rotten", number));
        ensure!(is_found?, "bookie {bookie} lacks message {number}");
        Ok(())
    };
    let wait_until_repaired = |bookie: usize, marks: usize| {
        eventually(|| {
            let log = cluster.bookies[bookie].log();
            ensure!(
                log.matches("marking it for repair").count() >= marks,
                "{log}"
            );
            Ok(())
        })?;
        wait_for_problem(cluster, "underReplicated", false)
    };
    flip(1, 20)?;
    wait_until_repaired(1, 1)?;

    // The last entry of an open ledger is not known to be confirmed.
    cluster.run(&["auto-recovery", "--disable"])?;
    flip(0, 149)?;
    let (is_intact, report) = check(cluster, &[])?;
    let named = &report["damaged"][0]["bookies"][0]["id"];
    ensure!(
        !is_intact && named == cluster.bookies[0].address(),
        "{report}"
    );
    let (is_intact, report) = check(cluster, &["--repair"])?;
    ensure!(is_intact && report["repaired"] != json!([]), "{report}");
    cluster.run(&["auto-recovery", "--enable"])?;

    flip(0, 50)?;
    flip(1, 60)?;
    call(cluster, "PUT", "rotten", "/unload")?;
    expect(cluster, "rotten", 0..150)?;
    // Without `--repair`, the check is one more reader.
    eventually(|| expect_intact(cluster))?;
    cluster.bookies[1].kill()?;
    call(cluster, "PUT", "rotten", "/unload")?;
    expect(cluster, "rotten", 0..150)
}

fn add_bookie(cluster: &mut Cluster, mix: Mix, settings: &[&str]) -> Result<()> {
    match mix {
        Mix::ApacheBookies => cluster.add_apache_bookie(settings),
        _ => cluster.add_hulse_bookie(settings),
    }
}

fn start_broker(cluster: &mut Cluster, mix: Mix, topics: &[&str]) -> Result<()> {
    let broker = match mix {
        Mix::ApacheBroker => cluster.metadata.start_apache_broker(&BROKER_SETTINGS)?,
        _ => (cluster.metadata).start_hulse_broker(&cluster.hulse, &BROKER_SETTINGS)?,
    };
    let retention = json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": -1});
    admin::create_namespace(
        &broker,
        NAMESPACE,
        1,
        json!({"retention_policies": retention}),
    )?;
    cluster.broker = Some(broker);
    (topics.iter()).try_for_each(|topic| call(cluster, "PUT", topic, "").map(drop))
}

pub(super) fn broker(cluster: &mut Cluster) -> Result<&mut hulse_test_servers::Server> {
    Ok(&mut cluster.broker.as_mut().context("no broker runs")?.server)
}

fn call(cluster: &Cluster, method: &str, topic: &str, path: &str) -> Result<Value> {
    let path = format!("/admin/v2/persistent/{NAMESPACE}/{topic}{path}");
    admin::call(cluster.broker()?, method, &path, "")
}

fn client(cluster: &Cluster, verb: &str, topic: &str) -> Result<Command> {
    cluster.client(verb, &format!("{NAMESPACE}/{topic}"))
}

fn message(topic: &str, number: usize) -> String {
    format!("<{topic} {number}>")
}

fn produce(cluster: &Cluster, topic: &str, numbers: Range<usize>) -> Result<()> {
    let mut command = client(cluster, "produce", topic)?;
    command.args(numbers.map(|number| format!("-m{}", message(topic, number))));
    run_checked(&mut command, COMMAND_TIMEOUT).map(drop)
}

/// Reads a topic from its start, and checks that it has exactly these messages.
fn expect(cluster: &mut Cluster, topic: &str, all: impl IntoIterator<Item = usize>) -> Result<()> {
    let all: Vec<String> = all.into_iter().map(|it| message(topic, it)).collect();
    let output = eventually(|| {
        cluster.reads += 1;
        let mut command = client(cluster, "consume", topic)?;
        command.args(["-p", "earliest", &format!("-sread-{}", cluster.reads)]);
        run_checked(
            command.arg(format!("-n{}", all.len())),
            Duration::from_secs(30),
        )
    })?;
    ensure!(output.lines().eq(&all), "{topic} has returned {output:?}");
    let stats = call(cluster, "GET", topic, "/internalStats")?;
    ensure!(stats["numberOfEntries"] == all.len(), "{topic}: {stats}");
    Ok(())
}

/// Whether `hulse cluster check` has succeeded, and its report.
pub(super) fn check(cluster: &Cluster, options: &[&str]) -> Result<(bool, Value)> {
    let mut command = cluster.command(&[&["check", "--json"], options].concat());
    let outcome = run_captured(&mut command, COMMAND_TIMEOUT)?;
    let report = serde_json::from_str(&outcome.output).context(outcome.errors)?;
    Ok((outcome.success, report))
}

pub(super) fn expect_intact(cluster: &Cluster) -> Result<()> {
    let (is_intact, report) = check(cluster, &[])?;
    ensure!(is_intact && report["entries"] != 0, "{report}");
    Ok(())
}

pub(super) fn wait_for_problem(cluster: &Cluster, kind: &str, is_expected: bool) -> Result<()> {
    eventually(|| {
        let problems = cluster.status()?["problems"].take();
        let mut all = problems.as_array().into_iter().flatten();
        ensure!(
            all.any(|it| it["kind"] == kind) == is_expected,
            "{kind}: {problems}"
        );
        Ok(())
    })
}
