//! `cargo xtask test machines`: follows the manual's page on three machines with the generated files
//! unchanged, and loses machines under Java and Python load.

use super::etcd;
use crate::support::java::Program;
use crate::support::machines::load::{self, Timeouts};
use crate::support::machines::page::{self, ADMIN, Page, cluster_command, wait_until_clean};
use crate::support::machines::{self, FIRST_HOSTS, LOSSES, Loss, Machines};
use crate::support::{eventually, release};
use anyhow::{Context, Result, bail, ensure};
use std::path::Path;
use std::time::Instant;
use xtask::prepare;
use xtask::report::Report;
use xtask::workspace::Workspace;

const NAME: &str = "machines: the manual's three machines survive the loss of each";

/// The third machine is lost when it is replaced. The stage `cluster` freezes processes.
const SHORT_LOSSES: [(&str, Loss); 2] = [("a", Loss::Killed), ("b", Loss::CutOff)];

/// Options of `cargo xtask test machines`.
///
/// `--long` begins with an upgrade from the last release, loses each machine in each way, and uses the
/// etcd of `deploy/` instead of Debian's.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
}

struct Trial {
    page: Page,
    machines: Machines,
    java: Program,
    python: Program,
}

pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    match machines::check_permission() {
        Ok(()) => report.step(NAME, || follow_page(workspace, options.long)),
        Err(reason) => report.skip(NAME, &format!("{reason:#}")),
    }
}

fn follow_page(workspace: &Workspace, is_long: bool) -> Result<()> {
    let hulse = workspace.hulse()?;
    let programs = if is_long {
        let released = release::program(workspace, release::BEFORE_GENERATE, "hulse", false)?;
        page::programs(&released, &etcd::deployed_release()?)?
    } else {
        page::programs(&hulse, &prepare::etcd_program()?)?
    };
    let page = Page::read(workspace)?;
    let machines = Machines::start(workspace, "machines", programs)?;
    page.set_up(&machines)?;
    let mut trial = Trial {
        java: load::java(workspace, &machines, &FIRST_HOSTS, Timeouts::Short)?,
        python: load::python(workspace, &machines)?,
        page,
        machines,
    };
    trial.check_strangers_are_refused()?;
    trial.verify_units()?;
    if is_long {
        trial.upgrade(&hulse)?;
    }
    for loss in LOSSES {
        for host in FIRST_HOSTS {
            if is_long || SHORT_LOSSES.contains(&(host, loss)) {
                (trial.lose(host, loss)).with_context(|| format!("{host} is {loss:?}"))?;
            }
        }
    }
    trial.replace(&hulse).context("c is replaced")?;
    trial.add_and_renew(&hulse).context("d is added")?;
    trial.back_up()?;
    trial.finish()
}

impl Trial {
    fn check_strangers_are_refused(&self) -> Result<()> {
        let curl = "curl --silent --noproxy '*' --max-time 20 --cacert";
        for path in ["admin/v2/tenants", "metrics"] {
            let options = "--output /dev/null --write-out '%{http_code}'";
            let line = format!("{curl} my-cluster/admin/ca.pem {options} https://a:8443/{path}");
            let code = self.machines.shell(&line)?;
            ensure!(code == "401", "/{path} answers {code} without a token");
        }
        let etcd = format!("{curl} my-cluster/authority/storage-ca.pem https://a:2379/version");
        let with = |name: &str| {
            let files =
                format!("--cert my-cluster/hosts/a/{name}.pem --key my-cluster/hosts/a/{name}.key");
            self.machines.shell(&format!("{etcd} {files}"))
        };
        with("storage")?;
        ensure!(with("broker").is_err(), "etcd takes a public certificate");
        ensure!(self.machines.shell(&etcd).is_err(), "etcd takes anybody");
        let public = "find /etc/hulse-cluster /var/lib/hulse-cluster -maxdepth 1 -perm /o=rwx";
        let public = self.machines.ssh("a", public)?;
        ensure!(public.is_empty(), "other users can use {public}");
        Ok(())
    }

    fn verify_units(&self) -> Result<()> {
        let verify =
            "! command -v systemd-analyze || systemd-analyze verify /etc/systemd/system/hulse-*";
        self.machines.ssh("a", verify).map(drop)
    }

    fn upgrade(&mut self, hulse: &Path) -> Result<()> {
        let [restart, repair] = self.page.blocks("Upgrading")?;
        for host in FIRST_HOSTS {
            self.machines.install(host, "hulse", hulse)?;
            let restart = restart.replace("root@a", &format!("root@{host}"));
            self.machines.shell(&restart)?;
            eventually(|| {
                self.machines.shell(&repair)?;
                page::expect_clean(&self.machines, &FIRST_HOSTS)
            })?;
            self.settle(&format!("{host} is upgraded"), &FIRST_HOSTS)?;
        }
        Ok(())
    }

    /// A broker that has just returned owns nothing, so its loss would show nothing.
    fn spread_topics(&mut self) -> Result<()> {
        page::spread_topics(&self.machines)?;
        self.java.request("progress")?;
        self.python.request("progress").map(drop)
    }

    fn lose(&mut self, host: &str, loss: Loss) -> Result<()> {
        self.spread_topics()?;
        self.machines.lose(host, loss)?;
        self.check_service_without(host)?;
        // Python cannot shorten its keepalive, so it leaves a silent machine only after a minute.
        if loss == Loss::Killed {
            self.python.request("progress")?;
        }
        self.machines.bring_back(host, loss)?;
        self.settle(&format!("{host} was {loss:?}"), &FIRST_HOSTS)?;
        // A clean status must mean that the copies are back. This reads every one.
        cluster_command(&self.machines, host, "check").map(drop)
    }

    /// Old and new topics work, and the status knows that the cluster can lose no other machine.
    fn check_service_without(&mut self, lost: &str) -> Result<()> {
        let gap = self.java.request("progress")?;
        println!("machines: without {lost}, Java's sends waited up to {gap} ms");
        let mut others = Vec::from(FIRST_HOSTS);
        others.retain(|host| *host != lost);
        eventually(|| {
            let status = page::status(&self.machines, others[0])?;
            let bookies = status["bookies"].as_array().context("no bookies")?;
            let is_down = bookies.iter().any(|bookie| bookie["state"] == "down");
            let harmful = status["singleLosses"]["harmful"]
                .as_array()
                .context("no losses")?;
            let names = Vec::from_iter(harmful.iter().map(|loss| &loss["name"]));
            let is_named = |host: &&str| names.iter().any(|name| *name == host);
            ensure!(is_down && others.iter().all(is_named), "{status:#}");
            Ok(())
        })?;
        // The bookie's registration has expired, so these ledgers begin with a copy missing.
        self.java.request("create")?;
        let unload = format!("{ADMIN} namespaces unload public/default");
        self.machines.shell(&unload)?;
        self.java.request("progress").map(drop)
    }

    fn replace(&mut self, hulse: &Path) -> Result<()> {
        self.spread_topics()?;
        self.machines.destroy("c")?;
        self.check_service_without("c")?;
        self.machines.add_empty("c")?;
        self.machines.install("c", "hulse", hulse)?;
        let [replace] = self.page.blocks("Replacing it")?;
        self.expect_refusal(&replace.replace(" --replace", ""), "has run before")?;
        self.machines.shell(&replace)?;
        self.settle("c is replaced", &FIRST_HOSTS)?;
        self.expect_refusal(&replace, "has data")?;
        let [generate, install, _] = self.page.blocks("Set-up")?;
        let of_other = (generate + &install).replace("my-cluster", "other");
        self.expect_refusal(&of_other, "for another cluster")
    }

    fn expect_refusal(&self, script: &str, cause: &str) -> Result<()> {
        match self.machines.shell(script) {
            Err(error) if format!("{error:#}").contains(cause) => Ok(()),
            outcome => bail!("expected '{cause}', but got {outcome:?}"),
        }
    }

    fn add_and_renew(&mut self, hulse: &Path) -> Result<()> {
        self.machines.add_empty("d")?;
        self.machines.install("d", "hulse", hulse)?;
        let [add] = self.page.blocks("Adding a machine")?;
        self.machines.shell(&add)?;
        // That has also renewed the others' certificates.
        let [_, install, _] = self.page.blocks("Set-up")?;
        self.machines.shell(&install)?;
        let all = ["a", "b", "c", "d"];
        self.settle("d is added", &all)
    }

    fn back_up(&self) -> Result<()> {
        let [back_up] = self.page.blocks("Backups")?;
        self.machines.shell(&back_up)?;
        let verify = "etcdctl snapshot status /var/lib/hulse-cluster/backups/etcd-*.db";
        self.machines.ssh("a", verify).map(drop)
    }

    fn settle(&mut self, event: &str, hosts: &[&str]) -> Result<()> {
        let started = Instant::now();
        wait_until_clean(&self.machines, hosts)?;
        self.java.request("progress")?;
        self.python.request("progress")?;
        println!(
            "machines: {event}, and all is whole {:.0?} later",
            started.elapsed()
        );
        Ok(())
    }

    fn finish(mut self) -> Result<()> {
        println!("machines: Java {}", self.java.request("finish")?);
        println!("machines: Python {}", self.python.request("finish")?);
        // This reads every copy of every entry.
        cluster_command(&self.machines, "a", "check").map(drop)
    }
}
