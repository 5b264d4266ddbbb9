//! `cargo xtask test takeover`: fills a real Apache Pulsar cluster, takes it over, hands it back and takes it
//! over again. After each step, every subscription and route must give what the [`model`] says.

mod fixture;
mod manual;
mod model;
mod policies;
pub mod servers;
mod traffic;

use crate::support::pulsar::{CURRENT, OLDER, REFERENCE, can_run};
use anyhow::{Result, ensure};
use model::Model;
use servers::Servers;
use xtask::prepare::minio_binary;
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Options of `cargo xtask test takeover`.
#[derive(clap::Args)]
pub struct Options {
    /// Only this part.
    #[arg(long, value_parser = ["fixtures", "conversions", "manual"])]
    only: Option<String>,
    /// Only from this release of Apache Pulsar.
    #[arg(long, value_parser = RELEASES)]
    from: Option<String>,
    /// Only with this first stop of the brokers.
    #[arg(long, value_enum)]
    stop: Option<Stop>,
    /// The seed of the workload.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Rewrite the fixtures from the running clusters.
    #[arg(long)]
    write: bool,
    /// Each release with each stop, and the manual's steps.
    #[arg(long)]
    long: bool,
}

/// How brokers are stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Stop {
    /// SIGTERM. This run also has Pulsar's optional formats.
    Clean,
    /// SIGKILL.
    Kill,
}

const RELEASES: [&str; 4] = [REFERENCE, CURRENT, OLDER[0], OLDER[1]];

/// The runs that have a stored fixture. The short tier repeats the first instead of loading it.
const FIXTURES: [(&str, Stop); 2] = [(REFERENCE, Stop::Kill), (CURRENT, Stop::Clean)];

/// The fixture of a cluster that Hulse has served during the hold. It is never rewritten.
const FORMAT: &str = "format-7";

/// Runs the stage.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    let is_wanted = |part: &str| options.only.as_deref().is_none_or(|it| it == part);
    let is_from = |release: &str| options.from.as_deref().is_none_or(|it| it == release);
    if let Err(reason) = minio_binary().and_then(|_| xtask::prepare::etcd()) {
        return report.skip("takeover: all tests", &format!("{reason:#}"));
    }
    let has_apache = (is_wanted("conversions") || is_wanted("manual"))
        && can_run("takeover: Apache's servers", report);
    for (release, stop) in RELEASES
        .into_iter()
        .flat_map(|it| [(it, Stop::Kill), (it, Stop::Clean)])
    {
        let is_chosen = match options.write {
            true => FIXTURES.contains(&(release, stop)),
            false => {
                options.long
                    || options.from.is_some()
                    || options.stop.is_some()
                    || FIXTURES[0] == (release, stop)
            }
        };
        if has_apache
            && is_wanted("conversions")
            && is_chosen
            && is_from(release)
            && options.stop.is_none_or(|it| it == stop)
        {
            let name = format!(
                "takeover: from Pulsar {release} and back, first stop: {stop:?}, seed {}",
                options.seed
            );
            report.step(&name, || {
                Servers::of_apache(workspace, release, 2)?.run(|it| convert(it, stop, options))
            });
        }
    }
    for (release, _) in FIXTURES
        .into_iter()
        .filter(|(it, _)| is_wanted("fixtures") && is_from(it))
    {
        let was_just_repeated = has_apache && is_wanted("conversions") && release == REFERENCE;
        if was_just_repeated && !options.long && !options.write {
            continue;
        }
        report.step(
            &format!("takeover: the stored cluster of Pulsar {release}"),
            || {
                let (servers, model) = fixture::load(workspace, &format!("pulsar-{release}"))?;
                servers.run(|it| convert_stored(it, model, options.seed))
            },
        );
    }
    if is_wanted("fixtures") && options.from.is_none() {
        report.step("takeover: the stored cluster of format 7", || {
            let (servers, mut model) = fixture::load(workspace, FORMAT)?;
            servers.run(|it| {
                it.start_hulse()?;
                model.verify_hold(it)?;
                finish(it, &mut model)
            })
        });
    }
    if has_apache && is_wanted("manual") && (options.long || options.only.is_some()) {
        report.step(
            "takeover: the manual's steps, with Java clients that stay up",
            || Servers::of_apache(workspace, REFERENCE, 3)?.run(manual::follow),
        );
    }
}

fn convert(servers: &mut Servers<'_>, stop: Stop, options: &Options) -> Result<()> {
    let rng = &mut fastrand::Rng::with_seed(options.seed);
    let mut codecs = [["LZ4", "ZLIB"], ["ZSTD", "SNAPPY"]];
    if stop == Stop::Clean {
        codecs.reverse();
        servers.use_optional_formats();
    }
    servers.start_apache(codecs[0])?;
    let mut model = Model::create(servers)?;
    traffic::run(servers, &mut model, rng)?;
    let findings = servers.takeover("check")?;
    ensure!(
        findings["topics"].as_u64() >= Some(model.topics.len() as u64),
        "{findings}"
    );
    servers.expect_refusal("run", "it is registered")?;
    servers.stop_broker(stop)?;
    if options.write {
        fixture::save(servers, &model, &format!("pulsar-{}", servers.release))?;
    }
    servers.takeover("run")?;
    if options.long {
        stray_broker_loads_nothing(servers, &model)?;
        servers.takeover("undo")?;
        servers.start_apache(codecs[0])?;
        servers.stop_broker(Stop::Kill)?;
        servers.takeover("run")?;
    }
    serve(servers, &mut model, rng, stop)?;
    if options.write && stop == Stop::Clean && !fixture::path(servers.workspace, FORMAT).exists() {
        fixture::save(servers, &model, FORMAT)?;
    }

    servers.takeover("hand-back")?;
    servers.start_apache(codecs[1])?;
    model.verify(servers)?;
    servers.takeover("finish")?;
    traffic::run(servers, &mut model, rng)?;
    servers.stop_broker(if stop == Stop::Kill {
        Stop::Clean
    } else {
        Stop::Kill
    })?;
    take_over_for_good(servers, &mut model)
}

/// The same without Apache's brokers, which also shows that a hand-back alone can be taken over.
fn convert_stored(servers: &mut Servers<'_>, mut model: Model, seed: u64) -> Result<()> {
    servers.takeover("check")?;
    servers.takeover("run")?;
    serve(
        servers,
        &mut model,
        &mut fastrand::Rng::with_seed(seed),
        Stop::Kill,
    )?;
    servers.takeover("hand-back")?;
    take_over_for_good(servers, &mut model)
}

/// Runs Hulse's broker. Before a kill, the takeover is finished; otherwise it is handed back during the hold.
fn serve(
    servers: &mut Servers<'_>,
    model: &mut Model,
    rng: &mut fastrand::Rng,
    stop: Stop,
) -> Result<()> {
    servers.start_hulse()?;
    model.verify(servers)?;
    model.verify_hold(servers)?;
    servers.expect_refusal("undo", "Hulse's brokers have run")?;
    if stop == Stop::Kill {
        servers.takeover("finish")?;
    }
    servers.is_held = stop != Stop::Kill;
    traffic::run(servers, model, rng)?;
    servers.is_held = false;
    servers.stop_broker(stop)
}

fn take_over_for_good(servers: &mut Servers<'_>, model: &mut Model) -> Result<()> {
    servers.takeover("run")?;
    servers.start_hulse()?;
    finish(servers, model)
}

fn finish(servers: &mut Servers<'_>, model: &mut Model) -> Result<()> {
    servers.takeover("finish")?;
    model.verify(servers)?;
    servers.call("DELETE", "namespaces/t/emptied", "")?;
    servers.check_ledgers()
}

fn stray_broker_loads_nothing(servers: &mut Servers<'_>, model: &Model) -> Result<()> {
    servers.start_apache(["NONE"; 2])?;
    for topic in model.topics.iter().step_by(8) {
        let stats = servers.call("GET", &format!("{}/stats", topic.path()), "");
        ensure!(stats.is_err(), "Apache's broker has loaded {}", topic.name);
    }
    servers.stop_broker(Stop::Kill)
}
