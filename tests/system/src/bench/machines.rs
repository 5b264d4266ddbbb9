//! `cargo xtask bench machines`: how long sends wait when one of three machines is lost, beside NATS
//! JetStream with three replicas on the same machines. Both have TLS and credentials.
//!
//! A figure is the longest wait of any send to twelve topics or streams. Each round loses another machine, of a new cluster each time.
//! A second Java client, whose URL lacks that machine, shows what the lookups at it cost.

use super::runner::{self, highest};
use crate::stages::etcd;
use crate::support::eventually;
use crate::support::java::Program;
use crate::support::machines::load::{self, Timeouts};
use crate::support::machines::page::{self, Page};
use crate::support::machines::{self, FIRST_HOSTS, LOSSES, Loss, Machines};
use anyhow::Result;
use hulse_test_servers::Nats;
use xtask::prepare;
use xtask::workspace::Workspace;

const PASSWORD: &str = "only-for-this-benchmark";

const NATS_CONFIGURATION: &str = r#"
server_name: HOST
http: 127.0.0.1:8222
jetstream { store_dir: /var/lib/nats }
tls { cert_file: /etc/nats/broker.pem, key_file: /etc/nats/broker.key }
authorization { user: shop, password: PASSWORD }
cluster {
  name: nats
  port: 6222
  routes: ["nats://a:6222", "nats://b:6222", "nats://c:6222"]
  tls { cert_file: /etc/nats/storage.pem, key_file: /etc/nats/storage.key, ca_file: /etc/nats/storage-ca.pem }
}
"#;

const NATS_UNIT: &str = "[Service]
ExecStart=nats-server -c /etc/nats/nats.conf
User=root
StateDirectory=nats
StateDirectoryMode=0700
UMask=0077
RestartSec=2
";

/// Options of `cargo xtask bench machines`.
#[derive(clap::Args)]
pub struct Options {
    /// How many machines are lost in turn.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Leave the clients' keepalives and backoffs as they are, instead of shortening them.
    #[arg(long)]
    default_timeouts: bool,
}

/// Prints the results as a Markdown table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    machines::check_permission()?;
    prepare::nats_server()?;
    let timeouts = if options.default_timeouts {
        Timeouts::Default
    } else {
        Timeouts::Short
    };
    let page = Page::read(workspace)?;
    let sides = ["NATS JetStream", "Hulse", "Hulse, URL without that machine"];
    runner::compare(&sides, |runner| {
        for (number, host) in (1..=options.rounds).zip(FIRST_HOSTS.into_iter().cycle()) {
            for loss in LOSSES {
                let mut waits = measure_nats(workspace, &page, timeouts, host, loss)?;
                waits.extend(measure_hulse(workspace, &page, timeouts, host, loss)?);
                for (side, seconds) in waits.into_iter().enumerate() {
                    runner.alone(side, number..=number, |round| {
                        round.add(&format!("{loss:?}, median"), seconds, "s");
                        round.add_with(highest, &format!("{loss:?}, worst"), seconds, "s");
                        Ok(())
                    })?;
                }
            }
        }
        Ok(())
    })
}

fn measure_nats(
    workspace: &Workspace,
    page: &Page,
    timeouts: Timeouts,
    host: &str,
    loss: Loss,
) -> Result<Vec<f64>> {
    let programs = vec![("nats-server", Nats::binary()?)];
    let machines = Machines::start(workspace, "machines-bench", programs)?;
    start_nats(page, &machines)?;
    let mut driver = machines.command(workspace.program("hulse-client-driver")?);
    driver.args([
        "jetstream-machines",
        "a,b,c",
        "my-cluster/admin/ca.pem",
        PASSWORD,
    ]);
    let client = Program::spawn(driver.arg(timeouts.name()))?;
    longest_waits(&machines, vec![client], host, loss)
}

fn measure_hulse(
    workspace: &Workspace,
    page: &Page,
    timeouts: Timeouts,
    host: &str,
    loss: Loss,
) -> Result<Vec<f64>> {
    let programs = page::programs(&workspace.hulse()?, &etcd::deployed_release()?)?;
    let machines = Machines::start(workspace, "machines-bench", programs)?;
    page.set_up(&machines)?;
    page::spread_topics(&machines)?;
    let mut others = Vec::from(FIRST_HOSTS);
    others.retain(|other| *other != host);
    let java = |hosts| load::java(workspace, &machines, hosts, timeouts);
    longest_waits(
        &machines,
        vec![java(&FIRST_HOSTS)?, java(&others)?],
        host,
        loss,
    )
}

/// Loses a machine, and returns each client's longest wait in seconds.
fn longest_waits(
    machines: &Machines,
    mut clients: Vec<Program>,
    host: &str,
    loss: Loss,
) -> Result<Vec<f64>> {
    for client in &mut clients {
        client.request("progress")?;
    }
    machines.lose(host, loss)?;
    let mut waits = Vec::new();
    for mut client in clients {
        waits.push(client.request("progress")?.parse::<f64>()? / 1000.0);
        client.finish()?;
    }
    Ok(waits)
}

/// NATS gets the certificates that Hulse generates.
fn start_nats(page: &Page, machines: &Machines) -> Result<()> {
    let [generate, ..] = page.blocks::<3>("Set-up")?;
    machines.shell(&generate)?;
    for host in FIRST_HOSTS {
        let folder = machines.directory().join("my-cluster/hosts").join(host);
        let configuration = NATS_CONFIGURATION
            .replace("HOST", host)
            .replace("PASSWORD", PASSWORD);
        std::fs::write(folder.join("nats.conf"), configuration)?;
        std::fs::write(folder.join("nats.service"), NATS_UNIT)?;
        let folder = folder.display();
        let install = format!(
            "cp -r '{folder}' /etc/nats && cp /etc/nats/nats.service /etc/systemd/system && systemctl enable --now nats.service"
        );
        machines.ssh(host, &install)?;
    }
    for host in FIRST_HOSTS {
        eventually(|| machines.ssh(host, "curl --silent --fail http://127.0.0.1:8222/healthz"))?;
    }
    Ok(())
}
