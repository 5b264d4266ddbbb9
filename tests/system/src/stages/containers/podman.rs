//! Podman with its own storage and network namespace.

use crate::stages::deploy::{text, texts};
use crate::stages::dist::install_page::{InstallPage, directory_with};
use crate::support::eventually;
use anyhow::{Result, ensure};
use hulse_test_servers::Server;
use serde_json::Value;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tempfile::TempDir;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, is_installed, run_checked};
use xtask::workspace::Workspace;

/// The name that `podman load` gives the image.
pub const IMAGE: &str = concat!("hulse:", env!("CARGO_PKG_VERSION"));

/// Debian's. `crun` refuses hybrid cgroups.
const PACKAGES: [&str; 7] = [
    "aardvark-dns",
    "catatonit",
    "iproute2",
    "iptables",
    "netavark",
    "podman",
    "runc",
];

const SETTINGS: &str = r#"[containers]
default_ulimits = []
# aardvark-dns would forward the name of a container that has not started, and answer nobody for 5 s.
dns_options = ["no-tld-query"]
http_proxy = false
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "DIRECTORY/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "DIRECTORY/tmp"
"#;

const STORAGE: &str = r#"[storage]
driver = "overlay"
graphroot = "DIRECTORY/storage"
runroot = "DIRECTORY/run"
"#;

/// Fails unless Podman can run here.
pub fn install() -> Result<()> {
    let user = run_checked(Command::new("id").arg("-u"), LONG_TIMEOUT)?;
    ensure!(
        user == "0\n",
        "only root can run Podman in a network namespace of its own"
    );
    if !is_installed("podman") {
        prepare::apt_install(&PACKAGES)?;
    }
    prepare::etcd()
}

/// A running API service with the image, and with a stand-in for etcd's. All containers are removed on drop.
pub struct Podman {
    service: Server,
    environment: Vec<(&'static str, String)>,
    directory: TempDir,
}

/// A file system of the image that all commands share. They use this machine's loopback interface.
pub struct Container<'a> {
    podman: &'a Podman,
    /// Where it is mounted.
    pub root: PathBuf,
    config: Value,
}

impl Podman {
    pub fn start(workspace: &Workspace, image: &Path) -> Result<Podman> {
        let directory = tempfile::tempdir()?;
        let root = directory.path().to_string_lossy();
        for (name, text) in [
            ("containers.conf", SETTINGS),
            ("storage.conf", STORAGE),
            ("config.json", "{}"),
        ] {
            std::fs::write(
                directory.path().join(name),
                text.replace("DIRECTORY", &root),
            )?;
        }
        let environment = vec![
            ("CONTAINERS_CONF", format!("{root}/containers.conf")),
            ("CONTAINERS_STORAGE_CONF", format!("{root}/storage.conf")),
            ("DOCKER_CONFIG", root.to_string()),
            ("DOCKER_HOST", format!("unix://{root}/socket")),
        ];
        let mut service = Command::new("unshare");
        service.args([
            "--net",
            "sh",
            "-ec",
            "ip link set lo up; exec podman system service --time=0 $DOCKER_HOST",
        ]);
        service.envs(environment.clone());
        let podman = Podman {
            service: Server::of_command(service, "podman".to_owned())?,
            environment,
            directory,
        };
        eventually(|| {
            ensure!(
                podman.directory().join("socket").exists(),
                "{}",
                podman.service.log()
            );
            Ok(())
        })?;
        let load = InstallPage::read(workspace)?.command("docker load")?;
        let packages = directory_with(image)?;
        let mut command = podman.command("podman");
        command.args(load.split(' ').skip(1));
        run_checked(command.current_dir(packages.path()), LONG_TIMEOUT)?;
        let values = workspace.root.join("deploy/helm/hulse/values.yaml");
        podman.build_etcd(&std::fs::read_to_string(values)?)?;
        Ok(podman)
    }

    /// No registry is used, so the image of the deployments' etcd is Hulse's with this machine's etcd.
    /// It gets the name that these values of a chart have for it.
    pub fn build_etcd(&self, chart_values: &str) -> Result<()> {
        let values: Value = yaml_serde::from_str(chart_values)?;
        let context = self.directory().join("etcd-image");
        std::fs::create_dir_all(&context)?;
        std::fs::copy(prepare::etcd_program()?, context.join("etcd"))?;
        std::fs::write(
            context.join("Containerfile"),
            format!("FROM {IMAGE}\nCOPY etcd /usr/bin/\nUSER 0\n"),
        )?;
        let mut build = self.command("podman");
        build.args([
            "build",
            "--pull=never",
            "--tag",
            &text(&values["etcd"]["image"]),
        ]);
        run_checked(build.arg(context), LONG_TIMEOUT).map(drop)
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A command in the network namespace.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/proc/{}/ns/net", self.service.pid()))
            .arg(program);
        command.envs(self.environment.clone());
        for name in ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"] {
            command.env_remove(name);
        }
        command
    }

    /// Runs a line of words there, and returns its output.
    pub fn run(&self, line: &str) -> Result<String> {
        let mut words = line.split_whitespace();
        run_checked(
            self.command(words.next().unwrap_or_default()).args(words),
            LONG_TIMEOUT,
        )
    }

    pub fn inspect(&self, name: &str) -> Result<Value> {
        Ok(serde_json::from_str::<Value>(&self.run(&format!("podman inspect {name}"))?)?[0].take())
    }

    /// The end of a container's output.
    pub fn log(&self, name: &str) -> String {
        let mut logs = self.command("sh");
        logs.args(["-c", "podman logs --tail=15 $0 2>&1", name]);
        run_checked(&mut logs, LONG_TIMEOUT).unwrap_or_default()
    }

    /// Fails if a stopped container had to be killed.
    pub fn require_clean_exit(&self, name: &str) -> Result<()> {
        let state = &self.inspect(name)?["State"];
        ensure!(
            state["Running"] == false && state["ExitCode"] == 0,
            "{name}: {state}\n{}",
            self.log(name)
        );
        Ok(())
    }

    pub fn container(&self) -> Result<Container<'_>> {
        let id = self.run(&format!("podman create --pull=never {IMAGE}"))?;
        Ok(Container {
            podman: self,
            root: self.run(&format!("podman mount {id}"))?.trim().into(),
            config: self.inspect(IMAGE)?["Config"].take(),
        })
    }
}

impl Drop for Podman {
    fn drop(&mut self) {
        for line in ["podman unmount --all", "podman rm --all --force --time=0"] {
            drop(self.run(line));
        }
        drop(self.service.kill());
        drop(
            Command::new("umount")
                .arg("--quiet")
                .arg(self.directory().join("storage/overlay"))
                .status(),
        );
    }
}

impl Container<'_> {
    pub fn default_command(&self) -> Vec<&str> {
        let words = self.config["Cmd"].as_array().into_iter().flatten();
        words.filter_map(Value::as_str).collect()
    }

    /// A command with the image's user, directory and environment. Further variables are passed on.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut podman = Command::new("podman");
        podman
            .env_clear()
            .envs(self.podman.environment.clone())
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        podman.args(["run", "--rm", "--network=host", "--no-hosts", "--env-host"]);
        podman.args([
            "--user",
            &text(&self.config["User"]),
            "--workdir",
            &text(&self.config["WorkingDir"]),
        ]);
        podman.args(
            texts(&self.config["Env"])
                .iter()
                .map(|it| format!("--env={it}")),
        );
        podman.arg("--rootfs").arg(&self.root).args(words);
        podman
    }
}

/// Calls `step` again and again while `work` runs. The first error of `step` ends that.
pub fn beside<T>(
    mut step: impl FnMut() -> Result<()> + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let steps = scope.spawn(|| {
            while !is_done.load(SeqCst) {
                step().inspect_err(|error| println!("{error:#}"))?;
                std::thread::sleep(Duration::from_millis(500));
            }
            anyhow::Ok(())
        });
        let result = work();
        is_done.store(true, SeqCst);
        steps
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .and(result)
    })
}

/// Publishes to several topics, so that lookups are redirected between the brokers.
pub fn produce(hulse: impl Fn(&str) -> Result<String>, message: &str) -> Result<()> {
    (0..4).try_for_each(|topic| hulse(&format!("produce t{topic} -m {message}")).map(drop))
}

/// Expects the message of [`produce`].
pub fn consume(hulse: impl Fn(&str) -> Result<String>, message: &str) -> Result<()> {
    for topic in 0..4 {
        let output = hulse(&format!("consume t{topic} -s s -p earliest -n 1"))?;
        ensure!(output.trim() == message, "t{topic} has returned {output:?}");
    }
    Ok(())
}
