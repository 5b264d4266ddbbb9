//! Machines in namespaces of their own, each with its address, `/etc`, `/var/lib` and processes.
//!
//! The operator's computer has the bridge that connects them, and no other network. Shell scripts
//! stand in for `ssh` and `systemctl`.

pub mod load;
pub mod page;

use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Process, first_line};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// The names that resolve. The first three form a cluster.
const HOSTS: [&str; 4] = ["a", "b", "c", "d"];
pub const FIRST_HOSTS: [&str; 3] = ["a", "b", "c"];

/// How a machine is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Its processes die, and its kernel resets their connections.
    Killed,
    /// Its link goes down.
    CutOff,
    /// Its processes stop, and its kernel still accepts connections.
    Frozen,
}

pub const LOSSES: [Loss; 3] = [Loss::Killed, Loss::CutOff, Loss::Frozen];

/// All of it ends when this is dropped.
pub struct Machines {
    directory: PathBuf,
    scripts: PathBuf,
    /// What a new machine has in `/usr/local/bin`.
    programs: Vec<(&'static str, PathBuf)>,
    operator: Process,
    running: BTreeMap<String, Process>,
}

/// Fails with the reason if this user cannot make machines.
pub fn check_permission() -> Result<()> {
    let mut probe = Command::new("unshare");
    probe.args(["--net", "--mount", "--pid", "--fork", "--mount-proc"]);
    probe.args(["ip", "link", "add", "probe", "type", "bridge"]);
    let outcome = run_checked(&mut probe, LONG_TIMEOUT);
    outcome.context("namespaces need root, unshare and ip")?;
    Ok(())
}

fn address(host: &str) -> Result<String> {
    let index = HOSTS.iter().position(|name| *name == host);
    Ok(format!("10.80.0.{}", 10 + index.context("no such host")?))
}

/// Starts a command that prints `ready` and then holds its namespaces until its input ends.
fn hold(command: &mut Command) -> Result<Process> {
    let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
    let (line, _) = first_line(process.child.stdout.take())?;
    ensure!(line == "ready\n", "{command:?} failed");
    Ok(process)
}

/// A running program keeps its old file.
fn put_program(program: &Path, path: &Path) -> Result<()> {
    if path.exists() {
        fs::remove_file(path)?;
    }
    let program = program.canonicalize()?;
    if fs::hard_link(&program, path).is_err() {
        fs::copy(&program, path)?;
    }
    Ok(())
}

impl Machines {
    /// Starts the operator's computer and [`FIRST_HOSTS`], in the scratch directory `name`.
    pub fn start(
        workspace: &Workspace,
        name: &str,
        programs: Vec<(&'static str, PathBuf)>,
    ) -> Result<Machines> {
        let directory = workspace.scratch(name)?;
        let scripts = workspace.root.join("tests/system/src/support/machines");
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for host in HOSTS {
            hosts += &format!("{} {host}\n", address(host)?);
        }
        fs::write(directory.join("hosts"), hosts)?;
        fs::create_dir(directory.join("bin"))?;
        put_program(&scripts.join("ssh"), &directory.join("bin/ssh"))?;
        put_program(&workspace.hulse()?, &directory.join("bin/hulse"))?;
        let set_up =
            "mount --bind hosts /etc/hosts; ip link set lo up; ip link add switch type bridge
            ip address add 10.80.0.1/24 dev switch; ip link set switch up; echo ready; exec cat";
        let mut operator = Command::new("unshare");
        operator.args(["--net", "--mount", "sh", "-ec", set_up]);
        let mut machines = Machines {
            operator: hold(operator.current_dir(&directory))?,
            directory,
            scripts,
            programs,
            running: BTreeMap::new(),
        };
        for host in FIRST_HOSTS {
            machines.add_empty(host)?;
        }
        Ok(machines)
    }

    /// The operator's working directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A command on the operator's computer.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut path = self.directory.join("bin").into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--target"]);
        command.arg(self.operator.pid().to_string());
        command.arg(format!("--wd={}", self.directory.display()));
        command.arg(program).env("PATH", path);
        command.env("XDG_CONFIG_HOME", self.directory.join("config"));
        command
    }

    /// Runs shell commands on the operator's computer, and returns their output.
    pub fn shell(&self, script: &str) -> Result<String> {
        let mut shell = self.command("sh");
        run_checked(shell.args(["-ec", script]), LONG_TIMEOUT).with_context(|| script.to_owned())
    }

    /// The same on a machine.
    pub fn ssh(&self, host: &str, script: &str) -> Result<String> {
        let mut ssh = self.command("ssh");
        run_checked(ssh.args([&format!("root@{host}"), script]), LONG_TIMEOUT)
            .with_context(|| format!("on {host}: {script}"))
    }

    /// Starts a machine that has only the programs.
    pub fn add_empty(&mut self, host: &str) -> Result<()> {
        let directory = self.directory.join(host);
        fs::create_dir_all(directory.join("bin"))?;
        self.install(host, "systemctl", &self.scripts.join("systemctl"))?;
        for (name, program) in &self.programs {
            self.install(host, name, program)?;
        }
        let mut boot = Command::new("unshare");
        boot.args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]);
        let machine = hold(boot.arg(self.scripts.join("boot")).arg(&directory))?;
        let (pid, address) = (machine.pid(), address(host)?);
        fs::write(directory.join("pid"), pid.to_string())?;
        self.running.insert(host.to_owned(), machine);
        self.shell(&format!(
            "ip link add to-{host} type veth peer name eth0 netns {pid}
            ip link set to-{host} master switch up
            ssh root@{host} 'ip address add {address}/24 dev eth0 && ip link set eth0 up'"
        ))?;
        Ok(())
    }

    /// Puts a program into a machine's `/usr/local/bin`.
    pub fn install(&self, host: &str, name: &str, program: &Path) -> Result<()> {
        put_program(program, &self.directory.join(host).join("bin").join(name))
    }

    /// Removes a machine and its disks, without a word to its peers.
    pub fn destroy(&mut self, host: &str) -> Result<()> {
        self.shell(&format!("ip link delete to-{host}"))?;
        let mut machine = self.running.remove(host).context("no such machine")?;
        machine.wait()?;
        Ok(fs::remove_dir_all(self.directory.join(host))?)
    }

    pub fn lose(&self, host: &str, loss: Loss) -> Result<()> {
        match loss {
            Loss::Killed => self.ssh(host, "kill -KILL -1"),
            Loss::CutOff => self.shell(&format!("ip link set to-{host} down")),
            Loss::Frozen => self.ssh(host, "kill -STOP -1"),
        }
        .map(drop)
    }

    /// Ends a loss.
    pub fn bring_back(&self, host: &str, loss: Loss) -> Result<()> {
        match loss {
            Loss::Killed => self.ssh(host, "systemctl boot"),
            Loss::CutOff => self.shell(&format!("ip link set to-{host} up")),
            Loss::Frozen => self.ssh(host, "kill -CONT -1"),
        }
        .map(drop)
    }
}
